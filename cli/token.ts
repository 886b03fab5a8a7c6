import { InvalidArgumentError, Option } from 'commander'
import type { Role } from '../client/index.ts'
import { requestsPerSecondMax } from '../core/limits.ts'
import { roles } from '../server/cluster/access/permissions.ts'
import { addCommand, type CliCommand, type Invocation } from './common/command.ts'
import { printable, showIsoTime, table } from './common/format.ts'
import { timeToLive, wholeNumber } from './common/options.ts'
import { notify, type Terminal } from './common/terminal.ts'

interface TokenFlags {
  readonly role: Role
  readonly bucket?: readonly string[]
  readonly expires?: number
  readonly requestsPerSecond?: number
}

export function registerToken(program: CliCommand): void {
  const token = addCommand(program, 'token', {
    summary: 'create, list or revoke access tokens',
    details:
      'Every command sends the token in ANNEAL_TOKEN, or in the file that ANNEAL_TOKEN_FILE names. These commands need the role admin, which the root token has.',
    examples: ['token create shop --role write', 'token list', 'token revoke shop']
  })
  addCommand(token, 'create', {
    summary: 'create a token and print it, only this once',
    details: 'The token works on every reachable node when the command returns.',
    examples: [
      'token create prometheus --role metrics',
      "token create shop --role write --bucket 'cart*' --expires 90d"
    ]
  })
    .argument('<name>', 'the name under which the audit log shows the token')
    .addOption(new Option('--role <role>', 'what it may do').choices(roles).default('read'))
    .option('--bucket <pattern>', 'only these buckets; * is any text; repeatable', addPattern)
    .option('--expires <time>', 'its lifetime, such as 12h or 90d (default: never)', timeToLive)
    .option(
      '--requests-per-second <count>',
      'its rate limit on each node (default: none)',
      wholeNumber(1, requestsPerSecondMax)
    )
    .clusterAction(create)
  addCommand(token, 'list', {
    summary: 'list the tokens, without their secrets',
    examples: ['token list']
  })
    .option('--all', 'include revoked tokens')
    .clusterAction(list)
  addCommand(token, 'revoke', {
    summary: 'revoke a token permanently',
    details: 'Every reachable node refuses the token when the command returns.',
    examples: ['token revoke shop']
  })
    .argument('<name>', 'the name or the id of the token')
    .clusterAction(async ({ client, terminal, print }, name) => {
      // If the user passes a whole token, only its id is sent. The secret must not get into a URL.
      const revocation = await client.revokeToken(name.replace(/^([0-9a-f]{16})\.[\w-]{43}$/, '$1'))
      const lines = revocation.tokens.map((token) => `revoked ${token.name} (${token.id})\n`)
      await print(revocation, () => lines.join(''))
      warnOf(revocation.unreached, 'the revocation', terminal)
    })
}

/** Collects a `--bucket` option. It rejects an empty pattern, which usually comes from an unset variable. */
function addPattern(pattern: string, earlier: readonly string[] = []): string[] {
  if (pattern === '') throw new InvalidArgumentError('It takes a bucket name or a pattern.')
  return [...earlier, pattern]
}

/** Creates a token. Only the token goes to stdout, so that a script can capture it. */
async function create(
  { client, options, terminal, print }: Invocation<TokenFlags>,
  name: string
): Promise<void> {
  const { role, bucket: buckets, expires, requestsPerSecond } = options
  const expiresInSeconds = expires || undefined
  const created = await client.createToken(name, {
    role,
    buckets,
    expiresInSeconds,
    requestsPerSecond
  })
  await print(created, () => `${created.token}\n`)
  const scope = `role ${role}, buckets ${printable(created.buckets.join(', '))}, expires ${showTime(created.expires)}`
  if (!options.json) terminal.err(`created ${name}: ${scope}. The token is not shown again.\n`)
  if (created.createdBy === null) {
    terminal.err('anneal: this node checks no tokens until http.auth.rootTokenFile is set\n')
  }
  warnOf(created.unreached, 'the token', terminal)
}

async function list({ client, options, print }: Invocation<{ readonly all?: boolean }>) {
  const tokens = await client.tokens({ all: options.all })
  const rows = tokens.map(
    ({ name, id, role, buckets, state, expires, created, createdBy, requestsPerSecond }) =>
      [
        name,
        id,
        role,
        buckets.join(', '),
        state,
        showTime(expires),
        showTime(created),
        createdBy ?? '-',
        String(requestsPerSecond ?? '-')
      ].map(printable)
  )
  const head = ['name', 'id', 'role', 'buckets', 'state', 'expires', 'created', 'by', 'requests/s']
  const none = 'there are no tokens; `anneal token create NAME` makes one\n'
  await print({ tokens }, () => (tokens.length === 0 ? none : table(head, rows)))
}

function warnOf(unreached: readonly string[], what: string, terminal: Terminal): void {
  if (unreached.length === 0) return
  notify(terminal, `${unreached.join(', ')} could not be reached, and will learn of ${what} later`)
}

function showTime(time: string | null): string {
  return time === null ? 'never' : showIsoTime(time)
}
