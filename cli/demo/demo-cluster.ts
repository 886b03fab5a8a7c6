import { assert } from '../../core/assert.ts'
import { findById, idsOf } from '../../core/lists.ts'
import { commandName } from '../../server/process/package-root.ts'
import { removeOpeningMark } from '../../storage/leveldb/run-with-database.ts'
import { usageExit } from '../common/exit.ts'
import { notify, type Terminal } from '../common/terminal.ts'
import { waitFor, waitForMembers } from '../common/wait-for.ts'
import type { DemoNetwork } from './demo-network.ts'
import { annealProgram, NodeProcess } from './node-process.ts'
import {
  type DemoNodeFlags,
  type DemoOptions,
  demoEnvironment,
  planDemo,
  portOption,
  requireFreePorts
} from './plan.ts'
import { showLogLine } from './show-log-line.ts'

/** Prints a line of progress. */
export type Say = (line: string) => void

interface DemoParts {
  readonly options: DemoOptions
  readonly directory: string
  /** The first nodes. */
  readonly planned: readonly DemoNodeFlags[]
  /** It must be open. */
  readonly network: DemoNetwork
  readonly terminal: Terminal
  readonly signal: AbortSignal
}

/** The variable that holds the peer address of a node. The node itself listens behind the demo's network. */
const advertisedPeer = 'ANNEAL_NODE__ADVERTISE_PEER'

/** The node processes of a demo. */
export class DemoCluster {
  readonly nodes: NodeProcess[]
  /** Aborts when the demo stops. No node starts after that. */
  readonly signal: AbortSignal
  /** Resolves when the demo stops or its last running node crashes. */
  readonly ended: Promise<void>
  readonly network: DemoNetwork
  readonly #parts: DemoParts
  readonly #end: () => void

  constructor(parts: DemoParts) {
    const { planned, network, signal } = parts
    this.#parts = parts
    this.network = network
    const { promise, resolve } = Promise.withResolvers<void>()
    signal.addEventListener('abort', () => resolve())
    this.signal = signal
    this.ended = promise
    this.#end = resolve
    this.nodes = planned.map((flags) => this.#createNode(flags))
  }

  #createNode({ set: settings = [], ...flags }: DemoNodeFlags): NodeProcess {
    const { options, network, terminal, signal } = this.#parts
    const onLine = (line: string) => terminal.err(`${flags.id} | ${showLogLine(line)}\n`)
    const onCrash = (how: string) => {
      if (signal.aborted) return
      notify(terminal, `${flags.id} ${how}; ${this.running.length} still running`)
      const revive = `${commandName} demo revive ${flags.id}${portOption(options.httpPort)}`
      if (this.running.length === 0) this.#end()
      else if (!options.temporary) terminal.err(`        start it again with: ${revive}\n`)
    }
    return new NodeProcess({
      program: annealProgram,
      flags: { ...flags, peer: network.innerAddressOf(flags.peer) },
      settings,
      env: { ...demoEnvironment(options.nodes, terminal.env), [advertisedPeer]: flags.peer },
      onLine,
      onCrash
    })
  }

  /** Starts the first nodes, and bootstraps their cluster as `anneal init` does, unless their data already has one. */
  async bootstrap(): Promise<void> {
    const [first] = this.nodes
    assert(first !== undefined, 'a demo has a node')
    const started = this.start(this.nodes)
    const founded = waitFor('the nodes to bootstrap a cluster', this.signal, async () => {
      const status = await first.client.status({ local: true }).catch(() => null)
      // An attempt fails until all nodes have met.
      if (status?.cluster.id === null) await first.client.init().catch(() => null)
      return typeof status?.cluster.id === 'string'
    })
    await Promise.all([started, founded])
  }

  /** Starts one more node on the next ports. It waits for a join. Errors: CliExit if a port is not free. */
  async add(): Promise<NodeProcess> {
    const { options, directory } = this.#parts
    const flags = planDemo({ ...options, nodes: this.nodes.length + 1 }, directory).at(-1)
    assert(flags !== undefined, 'a demo has a node')
    await requireFreePorts([flags])
    await this.network.open([flags.peer])
    const node = this.#createNode(flags)
    this.nodes.push(node)
    await this.start([node])
    return node
  }

  get running(): NodeProcess[] {
    return this.nodes.filter((node) => node.isRunning)
  }

  get down(): NodeProcess[] {
    return this.nodes.filter((node) => !node.isRunning)
  }

  node(id: string): NodeProcess {
    const found = findById(this.nodes, id)
    if (found !== undefined) return found
    const problem = `the demo has no node ${JSON.stringify(id)}`
    throw usageExit(`${problem}; it has ${showNodeIds(this.nodes)}`)
  }

  /** Starts nodes and waits until all running nodes see each other. It needs a network without faults. */
  async start(nodes: readonly NodeProcess[]): Promise<void> {
    await Promise.all(nodes.flatMap((node) => [node.start(this.signal), this.#followPorts(node)]))
    await waitForMembers(this.running, this.signal)
  }

  /** If the data directory was last used with other peer ports, all nodes have moved, and each must be told so. */
  async #followPorts(node: NodeProcess): Promise<void> {
    const { id, client } = node
    const peer = peerAddressOf(node)
    await waitFor(`${id} to answer`, this.signal, async () => {
      const status = await client.status({ local: true }).catch(() => null)
      const record = status?.cluster.members.find((member) => member.id === id)
      if (record !== undefined && record.peer !== peer) {
        await client.stageChange({ set: { [id]: { peer } }, force: true })
      }
      return status !== null || !node.isRunning
    })
  }

  async kill(node: NodeProcess): Promise<void> {
    await node.stop('SIGKILL')
    // Otherwise the next start would report a crash.
    await removeOpeningMark(node.options.flags.data)
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()))
  }
}

/** Returns the address at which the other nodes reach a node of the demo. */
export function peerAddressOf({ options }: NodeProcess): string {
  return options.env[advertisedPeer] ?? options.flags.peer
}

export function showNodeIds(nodes: readonly NodeProcess[]): string {
  return idsOf(nodes).join(', ')
}
