import { hash } from 'node:crypto'
import { asBuffer, latin1Bytes } from '../../../core/bytes.ts'
import { tableBytesMax } from '../../data/shared-tables.ts'
import { fail, optionOf, scriptKeyCountOf } from '../commands/key-command.ts'
import { needsSeveralKeys } from '../commands/refused.ts'
import { refuseCommand } from '../error-replies.ts'
import { EncodedReply, error, ok, ReplyError } from '../reply.ts'
import { scriptRunner } from '../scripts/script-runner.ts'
import type { Session } from '../session.ts'
import {
  type CommandCall,
  checkKey,
  type Handler,
  handlersOf,
  type Preparation
} from './handler.ts'

const define = handlersOf('scripts')
const shaLength = 40
/** Each missing script costs a request to every peer. */
const shasMax = 1000
/** The script that each session compiled last. `SCRIPT LOAD` needs the verdict twice: to share the script, and to reply. */
const lastCompiled = new WeakMap<
  Session,
  { readonly sha: string; readonly verdict: EncodedReply | null }
>()

export const scriptHandlers: readonly Handler[] = [
  ...evalHandlers('', 'write'),
  ...evalHandlers('_ro', 'read'),
  define(
    'script|load',
    3,
    async ({ session }, [source = '']) => (await compileError(session, source)) ?? shaOf(source),
    {
      preparation:
        (call, [source = '']) =>
        () =>
          share(call, source),
      note: 'The script then works on every node, for the same access token. The nodes can [forget it](#scripts-and-cursors).'
    }
  ),
  define(
    'script|exists',
    -3,
    (call, shas) =>
      shas.length > shasMax
        ? fail(`SCRIPT EXISTS accepts at most ${shasMax} hashes: split it`)
        : shas.map((sha) => Number(sourceOf(call, sha) !== null)),
    { preparation: fetchMissing }
  ),
  define('script|show', 3, (call, [sha]) => sourceOf(call, sha) ?? failMissing(), {
    preparation: fetchMissing,
    runsAlone: true
  }),
  define(
    'script|flush',
    -2,
    async ({ session, services }, [mode = 'sync', ...more]) => {
      if (more.length > 0 || !/^a?sync$/.test(optionOf(mode)))
        fail('SCRIPT FLUSH only support SYNC|ASYNC option')
      await session.admit('other', () => services.sharedTables.forgetAll(session.table('scripts')))
      return ok
    },
    { role: 'write', runsAlone: true, note: 'It removes only the scripts of its access token.' }
  ),
  define('script|kill', 2, () => error('NOTBUSY No scripts in execution right now.'), {
    note: 'It finds no script, because a script that runs too long is stopped anyway.'
  })
]

function evalHandlers(suffix: string, role: 'read' | 'write'): Handler[] {
  const name = `eval${suffix}`
  const shared = {
    role,
    keys: [0, 0, 0],
    note: 'A script may name one key, and may use no other.'
  } as const
  const bySource: Handler['run'] = (call, [source = '', ...args]) => {
    const key = onlyKey(call, name, args)
    call.services.sharedTables.remember(call.session.table('scripts'), shaOf(source), source)
    return call.onKey(key, [name, source, ...args])
  }
  const bySha: Handler['run'] = (call, [sha = '', ...args]) => {
    if (sha.length !== shaLength) failMissing()
    const key = onlyKey(call, `evalsha${suffix}`, args)
    return call.onKey(key, [name, sourceOf(call, sha) ?? failMissing(), ...args])
  }
  const preparation: Handler['preparation'] = (call, [sha = '']) => fetchMissing(call, [sha])
  return [
    define(name, -3, bySource, shared),
    define(`evalsha${suffix}`, -3, bySha, { ...shared, preparation })
  ]
}

/** Returns the key of a script. A script without one goes to the proposer of the empty key, so the same limits hold. It cannot use that key. */
function onlyKey(
  { services }: CommandCall,
  name: string,
  [countText, ...args]: readonly string[]
): string {
  const count = scriptKeyCountOf(countText, args)
  const [key = '', ...others] = new Set(args.slice(0, count))
  if (others.length > 0) refuseCommand(name, needsSeveralKeys)
  checkKey(services.limits, key)
  return key
}

/** Returns the work that fetches the scripts which this node lacks, or null if it lacks none. */
function fetchMissing(call: CommandCall, shas: readonly string[]): Preparation | null {
  const { session, services } = call
  const missing = shas.filter((sha) => /^[\da-f]{40}$/i.test(sha) && sourceOf(call, sha) === null)
  if (missing.length === 0 || shas.length > shasMax) return null
  return async () => {
    session.addCost(missing.length)
    for (const sha of missing) {
      if (session.isConnected)
        await session.admit('other', () =>
          services.sharedTables.find(session.table('scripts'), sha.toLowerCase())
        )
    }
  }
}

async function share({ session, services }: CommandCall, source: string): Promise<void> {
  if (source.length > tableBytesMax / 2)
    fail(`the script has more than ${tableBytesMax / 2} bytes: shorten it, or send it with EVAL`)
  if ((await compileError(session, source)) !== null) return
  await session.admit('other', () =>
    services.sharedTables.share(session.table('scripts'), shaOf(source), source)
  )
}

/** Returns null if the script compiles. A few kilobytes can take seconds to compile, so the worker does it. */
async function compileError(session: Session, source: string): Promise<EncodedReply | null> {
  const sha = shaOf(source)
  const last = lastCompiled.get(session)
  if (last?.sha === sha) return last.verdict
  const { reply } = await scriptRunner.run({
    sender: session.scriptSender,
    mode: 'compile',
    args: [source, '0'],
    value: null,
    nowMs: 0,
    valueBytesMax: 0,
    protocol: 2
  })
  const encoded = new EncodedReply(asBuffer(reply))
  const verdict = encoded.isError ? encoded : null
  lastCompiled.set(session, { sha, verdict })
  return verdict
}

/** Returns null if this node lacks the script. */
function sourceOf({ session, services }: CommandCall, sha = ''): string | null {
  return services.sharedTables.recall(session.table('scripts'), sha.toLowerCase())
}

function shaOf(source: string): string {
  return hash('sha1', latin1Bytes(source))
}

function failMissing(): never {
  throw new ReplyError('NOSCRIPT No matching script.')
}
