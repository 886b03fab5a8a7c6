import type { Command } from 'commander'
import type { MemberStatus, QuarantineEntry } from '../client/index.ts'
import { AnnealClient, AnnealClientError } from '../client/index.ts'
import { showSize } from '../core/show-size.ts'
import { CliExit, exitCodes } from './common/exit.ts'
import { printable, table } from './common/format.ts'
import { askMembers } from './common/members.ts'
import {
  addClusterOptions,
  addExamples,
  type ClusterOptions,
  connect,
  optionsWithParents
} from './common/options.ts'
import { json, painter, type Terminal } from './common/terminal.ts'

const memberTimeoutMs = 5000

interface NodeQuarantine {
  readonly node: string
  readonly http: string
  /** Null where the node did not answer. */
  readonly entries: readonly QuarantineEntry[] | null
  readonly failure: string | null
}

/** `anneal quarantine`: what came up again after it had been done away with. */
export function registerQuarantine(program: Command, terminal: Terminal): void {
  const command = program
    .command('quarantine')
    .summary('versions that came up again after they were deleted')
    .description(
      'Show the versions that nodes have set aside, because they came up again after all replicas had done away with them.\n\n' +
        'The exit code is 3 when a member does not answer.'
    )
    .action(async (options: ClusterOptions) => {
      const nodes = await askAll(options, terminal)
      const told = nodes.map(({ node, entries, failure }) => ({ node, entries, failure }))
      await terminal.out(options.json === true ? json({ nodes: told }) : screen(nodes, terminal))
      if (nodes.some(({ entries }) => entries === null)) throw new CliExit(exitCodes.degraded)
    })
  addClusterOptions(command)
  addExamples(
    command,
    'anneal quarantine',
    'anneal quarantine restore 0123456789abcdef0123456789abcdef'
  )
  addSettling(command, terminal, {
    name: 'restore',
    done: 'restored',
    description: 'Write versions anew, so that they live again on every replica.'
  })
  addSettling(command, terminal, {
    name: 'drop',
    done: 'dropped',
    description: 'Delete versions for good, on every node that has set them aside.'
  })
}

interface Settling {
  readonly name: 'restore' | 'drop'
  readonly done: string
  readonly description: string
}

interface SettlingOptions extends ClusterOptions {
  readonly all?: boolean
  readonly from?: string
}

function addSettling(parent: Command, terminal: Terminal, settling: Settling): void {
  const { name, description } = settling
  const command = parent
    .command(name)
    .description(description)
    .argument('[ids...]', 'as `anneal quarantine` shows them')
    .option('--all', 'all that there are')
    .option('--from <node>', 'all that this node still had')
    .action((ids: string[], _options: SettlingOptions, self: Command) =>
      settle(settling, ids, optionsWithParents(self), terminal)
    )
  addClusterOptions(command)
  addExamples(
    command,
    `anneal quarantine ${name} 0123456789abcdef0123456789abcdef`,
    `anneal quarantine ${name} --from n3`
  )
}

/** Each is restored once, and dropped wherever else it is. */
async function settle(
  { name, done }: Settling,
  ids: readonly string[],
  options: SettlingOptions,
  terminal: Terminal
): Promise<void> {
  const isAll = options.all === true || options.from !== undefined
  if (isAll === ids.length > 0) {
    throw new CliExit(exitCodes.usage, 'name versions by their ids, or all with --all or --from')
  }
  const asked = await askAll(options, terminal)
  const kept = versionsOf(asked)
  const missing = ids.find((id) => !kept.has(id))
  if (missing !== undefined) {
    const problem = `no node that answers has ${printable(missing)} in quarantine`
    throw new CliExit(exitCodes.failed, problem)
  }
  const isMeant = ({ entry }: KeptVersion) => {
    if (!isAll) return ids.includes(entry.id)
    return options.from === undefined || options.from === entry.from
  }
  const versions: { readonly id: string; readonly nodes: readonly string[] }[] = []
  const refusals: string[] = []
  for (const { entry, keepers } of [...kept.values()].filter(isMeant)) {
    const [first, ...others] = keepers.map(({ http }) => {
      return new AnnealClient({ nodes: [http], timeoutMs: memberTimeoutMs })
    })
    try {
      if (name === 'restore') await first?.restoreQuarantined(entry.id)
      else if (first !== undefined) await drop(first, entry.id)
    } catch (thrown) {
      // The others are not to wait for one that has a value again, or has expired.
      if (!(thrown instanceof AnnealClientError && aboutOne.has(thrown.code))) throw thrown
      refusals.push(thrown.message)
      continue
    }
    for (const other of others) await drop(other, entry.id)
    versions.push({ id: entry.id, nodes: keepers.map(({ node }) => node) })
    if (options.json !== true) await terminal.out(`${done} ${entry.id}\n`)
  }
  if (options.json === true) await terminal.out(json({ done, versions }))
  else if (versions.length + refusals.length === 0) await terminal.out(`nothing to ${name}\n`)
  if (refusals.length > 0) throw new CliExit(exitCodes.failed, refusals.join('\n'))
  const silent = asked.filter(({ entries }) => entries === null).map(({ node }) => node)
  if (silent.length === 0) return
  const whatToDo =
    name === 'drop'
      ? 'repeat this once all are up'
      : 'once all are up, drop there what is restored by now, which would come back a second time'
  const problem = `${silent.join(', ')} did not answer, and may have more to ${name}: ${whatToDo}`
  throw new CliExit(exitCodes.degraded, problem)
}

/** What somebody else has dropped meanwhile is gone, as it should be. */
async function drop(client: AnnealClient, id: string): Promise<void> {
  try {
    await client.dropQuarantined(id)
  } catch (thrown) {
    if (!(thrown instanceof AnnealClientError && thrown.code === 'not_found')) throw thrown
  }
}

/** What says nothing of the other versions. */
const aboutOne = new Set(['precondition_failed', 'bad_request', 'too_many_siblings', 'not_found'])

/** A version that came up again, and the nodes that have set it aside. */
interface KeptVersion {
  readonly entry: QuarantineEntry
  readonly keepers: NodeQuarantine[]
}

function versionsOf(nodes: readonly NodeQuarantine[]): ReadonlyMap<string, KeptVersion> {
  const versions = new Map<string, KeptVersion>()
  for (const keeper of nodes) {
    for (const entry of keeper.entries ?? []) {
      const known = versions.get(entry.id)
      if (known === undefined) versions.set(entry.id, { entry, keepers: [keeper] })
      else known.keepers.push(keeper)
    }
  }
  return versions
}

async function askAll(options: ClusterOptions, terminal: Terminal): Promise<NodeQuarantine[]> {
  return askMembers(await connect(options, terminal).status(), ask)
}

async function ask({ id, http }: MemberStatus): Promise<NodeQuarantine> {
  try {
    const client = new AnnealClient({ nodes: [http], timeoutMs: memberTimeoutMs })
    return { node: id, http, entries: await client.quarantine(), failure: null }
  } catch (thrown) {
    // TypeError: what the member is said to listen on is no address.
    if (!(thrown instanceof AnnealClientError || thrown instanceof TypeError)) throw thrown
    return { node: id, http, entries: null, failure: thrown.message }
  }
}

function screen(nodes: readonly NodeQuarantine[], terminal: Terminal): string {
  const paint = painter(terminal)
  const rows = [...versionsOf(nodes).values()].map(({ entry, keepers }) => [
    entry.id,
    printable(`${entry.bucket}/${entry.key}`),
    printable(entry.from),
    printable(keepers.map(({ node }) => node).join(', ')),
    printable(entry.since),
    entry.tombstone ? 'deleted' : showSize(entry.bytes)
  ])
  const failures = nodes.flatMap(({ node, failure }) =>
    failure === null ? [] : [`${paint('bad', printable(`${node} does not answer: ${failure}`))}\n`]
  )
  const nothing = failures.length === 0 ? 'nothing is in quarantine\n' : ''
  const shown =
    rows.length === 0
      ? nothing
      : table(['id', 'key', 'came from', 'kept by', 'since', 'value'], rows)
  return [shown, ...failures].join('')
}
