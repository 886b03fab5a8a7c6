/** The commands that concern the connection. */
import { hasAllBuckets, hasRole } from '../../cluster/access/permissions.ts'
import { formatAddress } from '../../config/address.ts'
import { isRejection } from '../../gateway/authenticator.ts'
import { credentialOf } from '../../gateway/credential.ts'
import {
  beforeZeroByte,
  fail,
  failArity,
  failSyntax,
  integerOf,
  optionOf
} from '../commands/key-command.ts'
import { databaseCount } from '../databases.ts'
import { refuseCommand } from '../error-replies.ts'
import { map, ok, type Reply, ReplyError, status, verbatim } from '../reply.ts'
import type { Session } from '../session.ts'
import { type CommandCall, type Handler, handlersOf } from './handler.ts'
import { redisVersion } from './server-info.ts'

const define = handlersOf('connection')
const beforeAuth = handlersOf('connection', { role: 'none', runsAlone: true })
const labelBytesMax = 1024
const hasNoEffect = { note: 'It has no effect.' }

export const clientHandlers: readonly Handler[] = [
  beforeAuth('hello', -1, hello),
  beforeAuth(
    'auth',
    -2,
    ({ session }, args) => {
      if (args.length > 2) failSyntax()
      if (args.length === 1 && !session.needsToken)
        fail(
          'AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?'
        )
      logIn(session, args)
      return ok
    },
    {
      note: 'The password is an access token. The user is `default` or the name of the token.'
    }
  ),
  beforeAuth('reset', 1, ({ session }) => {
    session.protocol = 2
    session.database = 0
    session.endTransaction()
    session.labels.name = ''
    for (const names of Object.values(session.subscriptions)) names.clear()
    session.useCredential(null)
    return status('RESET')
  }),
  beforeAuth('quit', -1, ({ session }) => {
    session.isClosing = true
    return ok
  }),
  define('ping', -1, ({ session }, [text, ...more]) => {
    if (more.length > 0) failArity('ping')
    return session.protocol === 2 && session.subscriptionCount > 0
      ? ['pong', text ?? '']
      : (text ?? status('PONG'))
  }),
  define('echo', 2, (_, [text = '']) => text),
  define('select', 2, ({ session }, [text]) => {
    const index = integerOf(text)
    if (BigInt.asIntN(32, index) !== index)
      fail('value is out of range, value must between -2147483648 and 2147483647')
    if (index < 0 || index >= databaseCount) fail('DB index is out of range')
    session.database = Number(index)
    return ok
  }),
  define('client|id', 2, ({ session }) => session.id),
  define('client|getname', 2, ({ session }) => session.labels.name || null),
  define('client|setname', 3, ({ session }, [name = '']) => {
    session.labels.name = checkLabel('Client names', name)
    return ok
  }),
  define('client|setinfo', 4, ({ session }, [given = '', text = '']) => {
    const label = optionOf(given)
    if (label !== 'lib-name' && label !== 'lib-ver')
      fail(`Unrecognized option '${beforeZeroByte(given)}'`)
    session.labels[label] = checkLabel(given, text)
    return ok
  }),
  define('client|info', 2, ({ session }) => verbatim(describe(session)), {
    note: 'The figures about buffers and idle time are 0.'
  }),
  define(
    'client|list',
    -2,
    ({ session }, [filter, ...ids]) => {
      if (filter !== undefined && (optionOf(filter) !== 'id' || ids.length === 0))
        refuseCommand('client|list', 'its only filter is ID')
      const { grant, server } = session
      const wanted = new Set(ids.map((id) => Number(integerOf(id, 'Invalid client ID'))))
      const seesAll = hasRole(grant, 'admin') && hasAllBuckets(grant)
      const isShown = ({ id, tokenName }: Session) =>
        (seesAll || tokenName === grant.name) && (filter === undefined || wanted.has(id))
      return verbatim([...server.sessions].filter(isShown).map(describe).join(''))
    },
    {
      runsAlone: true,
      note: 'It lists the connections to this node, and takes only the filter `ID`. A token sees its own connections, unless it is an `admin` of all buckets.'
    }
  ),
  define('client|no-evict', 3, onOrOff, hasNoEffect),
  define('client|no-touch', 3, onOrOff, hasNoEffect),
  define('client|capa', -3, () => ok, hasNoEffect)
]

function onOrOff(_: CommandCall, [word]: readonly string[]): Reply {
  return /^(on|off)$/.test(optionOf(word)) ? ok : failSyntax()
}

function checkLabel(what: string, text: string): string {
  if (/[^!-~]/.test(text)) fail(`${what} cannot contain spaces, newlines or special characters.`)
  return text.length > labelBytesMax
    ? fail(`${what} cannot be longer than ${labelBytesMax} bytes.`)
    : text
}

/** `login` is a password, or a user and a password. A failure keeps the earlier identity. */
function logIn(session: Session, login: readonly string[]): void {
  const { authenticator, audit } = session.server.gateway
  const user = login.at(-2) ?? 'default'
  const credential = credentialOf(login.at(-1) ?? '')
  const identity = authenticator.identify(credential)
  if (!isRejection(identity) && (user === 'default' || user === identity.name))
    return session.useCredential(credential)
  const refusal = isRejection(identity)
    ? identity
    : ({ code: 'unauthenticated', message: 'the user is not the name of the token' } as const)
  if (refusal.code === 'not_ready') throw new ReplyError(`LOADING ${refusal.message}`)
  audit.refusal(session, identity.name, refusal)
  session.server.node.metrics.countProblem(refusal.code)
  throw new ReplyError('WRONGPASS invalid username-password pair or user is disabled.')
}

function hello({ session }: CommandCall, [version, ...options]: readonly string[]): Reply {
  const protocol =
    version === undefined
      ? session.protocol
      : Number(integerOf(version, 'Protocol version is not an integer or out of range'))
  if (protocol !== 2 && protocol !== 3) throw new ReplyError('NOPROTO unsupported protocol version')
  let { name } = session.labels
  let login: string[] | null = null
  for (let i = 0; i < options.length; i++) {
    const option = optionOf(options[i])
    if (option === 'auth' && i + 2 < options.length)
      login = [options[++i] ?? '', options[++i] ?? '']
    else if (option === 'setname' && i + 1 < options.length)
      name = checkLabel('Client names', options[++i] ?? '')
    else fail(`Syntax error in HELLO option '${beforeZeroByte(options[i] ?? '')}'`)
  }
  if (login !== null) logIn(session, login)
  if (!session.hasAuthenticated) {
    throw new ReplyError(
      'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time'
    )
  }
  session.labels.name = name
  session.protocol = protocol
  return map(
    Object.entries({
      server: 'redis',
      version: redisVersion,
      proto: protocol,
      id: session.id,
      mode: 'standalone',
      role: 'master',
      modules: []
    })
  )
}

/** Clients fail to parse a line without these fields. */
const zeroFields = ['idle', 'qbuf', 'qbuf-free', 'argv-mem', 'obl', 'oll', 'omem', 'tot-mem']

function describe(session: Session): string {
  const { socket, subscriptions, transaction } = session
  const fields = {
    id: session.id,
    addr: formatAddress({ host: session.address, port: socket.remotePort ?? 0 }),
    laddr: formatAddress({ host: socket.localAddress ?? '', port: socket.localPort ?? 0 }),
    ...session.labels,
    age: Math.floor((session.server.node.clock.monotonic() - session.openedMs) / 1000),
    flags: transaction === null ? 'N' : 'x',
    db: session.database,
    sub: subscriptions.subscribe.size,
    psub: subscriptions.psubscribe.size,
    multi: transaction?.commands.length ?? -1,
    ...Object.fromEntries(zeroFields.map((name) => [name, 0])),
    cmd: session.command,
    user: session.tokenName ?? 'default',
    resp: session.protocol
  }
  return `${Object.entries(fields)
    .map((field) => field.join('='))
    .join(' ')}\n`
}
