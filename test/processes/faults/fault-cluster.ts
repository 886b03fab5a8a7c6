import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { membersOf } from '../harness/cluster-process.ts'
import { freePorts } from '../harness/free-ports.ts'
import { withHealingSettings } from './healing.ts'
import { LaunchedProcess } from './launched-process.ts'

type Addresses = Readonly<Record<'http' | 'peer', string>>

export interface FaultClusterOptions {
  readonly directory: string
  readonly nodes?: number
  /** Further places, for the nodes that `add` creates. */
  readonly spares?: number
  /** Another build to run. */
  readonly program?: string
  /** `--set` arguments for every node. */
  readonly set?: readonly string[]
  /** Additional settings for one node, counted from 1. */
  readonly setOf?: (node: number) => readonly string[]
  /** A command prefix for starting a node, or null. */
  readonly launcherOf?: (node: number) => string | null
  /** host:port of HTTP and of the peers; by default free ports on loopback. */
  readonly addressesOf?: (node: number) => Addresses
}

const usualNodes = 3
const readySeconds = 120

/** A cluster of real server processes. A scenario may mount file systems on its data directories. */
export class FaultCluster {
  nodes: readonly LaunchedProcess[] = []
  readonly directory: string
  readonly #options: FaultClusterOptions
  /** The addresses at which a node can run. */
  readonly #places: readonly Addresses[]
  #lastNumber = 0

  private constructor(options: FaultClusterOptions, places: readonly Addresses[]) {
    this.directory = options.directory
    this.#options = options
    this.#places = places
  }

  static async plan(options: FaultClusterOptions): Promise<FaultCluster> {
    const { nodes = usualNodes, spares = 0, addressesOf } = options
    const ports = await freePorts((nodes + spares) * 2)
    const loopback = (node: number) => ({
      http: `127.0.0.1:${ports[2 * node - 2]}`,
      peer: `127.0.0.1:${ports[2 * node - 1]}`
    })
    const places = Array.from({ length: nodes + spares }, (_, i) =>
      (addressesOf ?? loopback)(i + 1)
    )
    const cluster = new FaultCluster(options, places)
    while (cluster.nodes.length < nodes) cluster.add()
    return cluster
  }

  /** Adds a stopped node with a new id, at the first free place. */
  add(): LaunchedProcess {
    const { nodes = usualNodes, set = [], setOf, launcherOf, program } = this.#options
    const taken = this.nodes.map((node) => this.placeOf(node))
    const place = this.#places.findIndex((_, i) => !taken.includes(i + 1)) + 1
    const addresses = this.#places[place - 1]
    if (addresses === undefined) throw new RangeError('there is no spare place')
    const id = `n${++this.#lastNumber}`
    const settings = {
      id,
      data: join(this.directory, id, 'data'),
      ...addresses,
      seeds: this.#places.map(({ peer }) => peer),
      set: withHealingSettings([
        `cluster.expectedNodes=${nodes}`,
        ...set,
        ...(setOf?.(place) ?? [])
      ])
    }
    mkdirSync(join(this.directory, id), { recursive: true })
    const node = new LaunchedProcess(settings, launcherOf?.(place) ?? null)
    node.program = program ?? node.program
    this.nodes = [...this.nodes, node]
    return node
  }

  /** Forgets a stopped node, and frees its place. */
  drop(node: LaunchedProcess): void {
    this.nodes = this.nodes.filter((other) => other !== node)
  }

  /** The number, from 1, for which the options have given this node its addresses. */
  placeOf({ settings }: LaunchedProcess): number {
    return this.#places.findIndex(({ peer }) => peer === settings.peer) + 1
  }

  /** The node with this position, counted from 1 as in its id. */
  node(number: number): LaunchedProcess {
    const node = this.nodes[number - 1]
    if (node === undefined) throw new RangeError(`there is no node ${number}`)
    return node
  }

  /** Starts the stopped nodes and waits for `ready`. */
  async start(): Promise<void> {
    for (const node of this.nodes) if (!node.isRunning) node.spawn()
    await this.ready()
  }

  /**
   * Waits until every node is ready and sees all others, and returns the milliseconds taken. Rejects with the log's
   * tail if a node exits or two minutes pass.
   */
  async ready(): Promise<number> {
    const sinceMs = performance.now()
    const wanted = this.nodes
      .map(({ id }) => id)
      .sort()
      .join()
    const seesAll = async (node: LaunchedProcess): Promise<boolean> => {
      if (!(await node.isReady())) return false
      const up = (await membersOf(node)).filter((member) => member.up).map(({ id }) => id)
      return up.sort().join() === wanted
    }
    for (const node of this.nodes) {
      await node.until(`ready and seeing ${wanted} up`, () => seesAll(node), readySeconds)
    }
    return performance.now() - sinceMs
  }

  /** Kills all processes, including paused ones. */
  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.end('SIGKILL')))
  }

  /** Like `stop`, without waiting. Also removes the data. */
  abandon(): void {
    for (const node of this.nodes) node.signal('SIGKILL')
    rmSync(this.directory, { recursive: true, force: true })
  }
}
