import { mkdirSync, rmSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { DelayingProxy } from './delaying-proxy.ts'
import { freePorts } from './free-ports.ts'
import { bearer, rootToken } from './root-token.ts'
import { ServerProcess, type ServerSettings } from './server-process.ts'

export { freePorts }

/** The addresses at which one node can run, each as host:port. */
export type Place = Pick<ServerSettings, 'http' | 'peer' | 'advertisePeer' | 'redis'>

export interface ClusterSettings {
  /** The nodes that found the cluster. Default: 3. */
  readonly nodes?: number
  /** Further places, for the nodes that `add` creates. */
  readonly spares?: number
  /** Default: 16, which keeps test clusters cheap. */
  readonly partitions?: number
  /** For every node, as after `--set`. */
  readonly set?: readonly string[]
  /** Environment variables for every node. */
  readonly env?: Readonly<Record<string, string>>
  /** Gives the nodes the root token `rootToken`, in the file `root-token` of the directory. */
  readonly needsTokens?: boolean
  /** Gives each node a port for Redis clients. */
  readonly servesRedis?: boolean
  /** Makes the nodes connect to each other through this proxy. It has no effect with `addressesOf`. */
  readonly peerProxy?: Pick<DelayingProxy, 'forwardTo'>
  /** Another build to run. */
  readonly program?: string | undefined
  /** The directory for the data. Default: a new temporary one. */
  readonly directory?: string
  /** The data directory of a node, relative to `directory`. Default: the node's id. */
  readonly dataOf?: (id: string) => string
  /** The addresses of a place, counted from 1. Default: free ports on loopback. */
  readonly addressesOf?: (place: number) => Place
  /** The launcher of the node at a place, counted from 1. */
  readonly launcherOf?: (place: number) => readonly string[]
}

const usualNodes = 3
const usualPartitions = 16

/** A cluster of `anneal start` processes. `stop` must be called, whatever happens. */
export class ClusterProcess {
  nodes: readonly ServerProcess[] = []
  readonly directory: string
  /** The peer addresses of the founders. */
  readonly seeds: readonly string[]
  readonly #settings: ClusterSettings
  readonly #places: readonly Place[]
  #lastNumber = 0

  private constructor(settings: ClusterSettings, directory: string, places: readonly Place[]) {
    this.directory = directory
    this.seeds = places.slice(0, settings.nodes ?? usualNodes).map(seedOf)
    this.#settings = settings
    this.#places = places
  }

  /** Starts a cluster, and resolves once every node is ready and sees all others up. */
  static async start(settings: ClusterSettings = {}): Promise<ClusterProcess> {
    const cluster = await ClusterProcess.plan(settings)
    try {
      await cluster.startAll()
    } catch (error) {
      await cluster.stop()
      throw error
    }
    return cluster
  }

  /** Chooses the addresses and directories of the nodes, and starts none of them. */
  static async plan(settings: ClusterSettings = {}): Promise<ClusterProcess> {
    const { nodes = usualNodes, spares = 0 } = settings
    const directory = settings.directory ?? (await mkdtemp(join(tmpdir(), 'anneal-cluster-')))
    const places: Place[] = []
    while (places.length < nodes + spares) {
      places.push(settings.addressesOf?.(places.length + 1) ?? (await loopbackPlace(settings)))
    }
    const cluster = new ClusterProcess(settings, directory, places)
    while (cluster.nodes.length < nodes) cluster.add()
    if (settings.needsTokens) await writeFile(cluster.#tokenFile, `${rootToken}\n`)
    return cluster
  }

  get #tokenFile(): string {
    return join(this.directory, 'root-token')
  }

  get urls(): readonly string[] {
    return this.nodes.map(({ url }) => url)
  }

  /** The node with this position, counted from 1 as in its id. */
  node(number: number): ServerProcess {
    const node = this.nodes[number - 1]
    if (node === undefined) throw new RangeError(`there is no node ${number}`)
    return node
  }

  others(node: ServerProcess): readonly ServerProcess[] {
    return this.nodes.filter((other) => other !== node)
  }

  /** The place of a node, counted from 1. */
  placeOf({ settings }: ServerProcess): number {
    return this.#places.findIndex(({ peer }) => peer === settings.peer) + 1
  }

  /** Adds a stopped node with a new id, at the first free place. */
  add(): ServerProcess {
    const { nodes = usualNodes, partitions = usualPartitions, set = [], env = {} } = this.#settings
    const { needsTokens, dataOf, launcherOf, program } = this.#settings
    const taken = new Set(this.nodes.map(({ settings }) => settings.peer))
    const index = this.#places.findIndex(({ peer }) => !taken.has(peer))
    const place = this.#places[index]
    if (place === undefined) throw new RangeError('the cluster has no spare place')

    const id = `n${++this.#lastNumber}`
    const data = join(this.directory, dataOf?.(id) ?? id)
    mkdirSync(dirname(data), { recursive: true })
    const shape = [`cluster.expectedNodes=${nodes}`, `cluster.partitions=${partitions}`]
    const auth = needsTokens ? [`http.auth.rootTokenFile=${this.#tokenFile}`] : []
    const node = new ServerProcess(
      {
        id,
        data,
        http: place.http,
        peer: place.peer,
        advertisePeer: place.advertisePeer,
        redis: place.redis,
        // A founder may have been replaced, so a node also knows the places that are in use.
        seeds: [...new Set([...this.seeds, ...this.nodes.map(({ settings }) => seedOf(settings))])],
        set: [...shape, ...auth, ...set],
        env,
        launcher: launcherOf?.(index + 1) ?? []
      },
      program
    )
    this.nodes = [...this.nodes, node]
    return node
  }

  /** Forgets a stopped node, and frees its place. */
  drop(node: ServerProcess): void {
    this.nodes = this.others(node)
  }

  /** Starts the nodes that do not run, and waits for `ready`. */
  async startAll(): Promise<void> {
    for (const node of this.nodes) if (!node.isRunning) node.spawn()
    await this.ready()
  }

  /**
   * Waits until every node is ready and sees all others up, and returns the milliseconds that this took. Rejects with
   * the end of its log if a node has exited or two minutes pass.
   */
  async ready(): Promise<number> {
    const sinceMs = performance.now()
    await untilConnected(this.nodes)
    return performance.now() - sinceMs
  }

  /** Resolves once every running node is ready and sees every other running node up, and the rest down. */
  settled(): Promise<void> {
    return untilConnected(this.nodes.filter((node) => node.isRunning))
  }

  /** Kills every process, even a paused one, and keeps the data. */
  async killAll(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.end('SIGKILL')))
  }

  /** Kills every process and removes the data. */
  async stop(): Promise<void> {
    await this.killAll()
    await rm(this.directory, { recursive: true, force: true })
  }

  /** Like `stop`, for a program that exits at once. */
  abandon(): void {
    for (const node of this.nodes) node.signal('SIGKILL')
    rmSync(this.directory, { recursive: true, force: true })
  }
}

function seedOf({ peer, advertisePeer }: Place): string {
  return advertisePeer ?? peer
}

async function loopbackPlace({ servesRedis, peerProxy }: ClusterSettings): Promise<Place> {
  const ports = await freePorts(servesRedis ? 3 : 2)
  const [http = '', peer = '', redis] = ports.map((port) => `127.0.0.1:${port}`)
  return { http, peer, advertisePeer: await peerProxy?.forwardTo(peer), redis }
}

/** Resolves once each of the nodes is ready, and sees exactly these nodes up. */
async function untilConnected(nodes: readonly ServerProcess[]): Promise<void> {
  const wanted = nodes.map(({ id }) => id).sort()
  const isConnected = async (node: ServerProcess) => {
    if (!(await node.isReady())) return false
    const up = (await membersOf(node)).filter((member) => member.up).map(({ id }) => id)
    return up.sort().join() === wanted.join()
  }
  await Promise.all(nodes.map((node) => node.waitReady()))
  for (const node of nodes) await node.until(`sees ${wanted} up`, () => isConnected(node))
}

export interface MemberSeen {
  readonly id: string
  readonly state: string
  readonly up: boolean
}

/** The members as this node sees them. */
export async function membersOf(node: ServerProcess): Promise<readonly MemberSeen[]> {
  const answer = await fetch(`${node.url}/admin/status`, { headers: bearer(rootToken) })
  const status = (await answer.json()) as { cluster: { members: MemberSeen[] } }
  return status.cluster.members
}
