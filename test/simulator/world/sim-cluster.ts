import assert from 'node:assert/strict'
import {
  contextEntriesMax as contextEntriesUsually,
  receiptWindowMs as usualWindowMs
} from '../../../core/limits.ts'
import type { Log } from '../../../core/ports.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import type { Config } from '../../../server/config/schema.ts'
import type { Node } from '../../../server/node/node.ts'
import { withSecretsAsVariables } from '../../support/secret-settings.ts'
import { silentLog } from '../../support/silent-log.ts'
import type { TargetFiles } from './memory-target.ts'
import { SeededRandom } from './seeded-random.ts'
import { SimDisk } from './sim-disk.ts'
import { SimNetwork } from './sim-network.ts'
import { SimNode } from './sim-node.ts'
import { VirtualTime } from './virtual-time.ts'

const partitionsUsually = 16

export interface SimClusterOptions {
  readonly seed: number | string
  readonly nodes: number
  /** Further nodes, which are absent at first. */
  readonly spares?: number
  /** Additional settings of the spare nodes. */
  readonly spareSettings?: readonly string[]
  /** Another cluster that shares the network and has the same node ids. */
  readonly beside?: SimCluster
  /** How many of the first nodes found the cluster. Defaults to all. With 0, they wait for `init`. */
  readonly expectedNodes?: number
  /** 16 by default. */
  readonly partitions?: number
  /** Additional settings in `--set` syntax. */
  readonly settings?: readonly string[]
  /** The seed name of each node; nodes may share one. Defaults to the advertised addresses. */
  readonly seedNames?: readonly string[]
  /** The region of each node. Defaults to a single region. */
  readonly regions?: readonly string[]
  /** The host of each node. `start` then founds the cluster as an operator would. By default each node is its own host. */
  readonly hosts?: readonly string[]
  readonly latencyMs?: { readonly minMs: number; readonly maxMs: number }
  readonly diskMs?: { readonly min: number; readonly max: number }
  /** See `SimDiskOptions`. */
  readonly readMsMax?: number
  readonly clockOffsetMsMax?: number
  readonly driftPpmMax?: number
  /** See `NodePorts`. */
  readonly contextEntriesMax?: number
  readonly receiptWindowMs?: number
  readonly log?: Log
}

/** A whole cluster in this process, on virtual time, from one seed. */
export class SimCluster {
  readonly time: VirtualTime
  readonly random: SeededRandom
  readonly network: SimNetwork
  readonly nodes: readonly SimNode[]
  readonly partitions: number
  /** The backups that all nodes can reach. */
  readonly targetFiles: TargetFiles = new Map()
  /** The index of this cluster in its network. */
  readonly place: number
  /** Called whenever a node has started. */
  onNodeUp: (node: SimNode) => void = () => {}

  readonly #needsInit: boolean

  constructor(options: SimClusterOptions) {
    this.#needsInit = options.hosts !== undefined
    this.random = new SeededRandom(options.seed)
    this.partitions = options.partitions ?? partitionsUsually
    const { latencyMs, diskMs = { min: 0.1, max: 3 }, log = silentLog, beside } = options
    this.time = beside?.time ?? new VirtualTime()
    this.place = beside === undefined ? 0 : beside.place + 1
    const { time, random, partitions, targetFiles } = this
    const { contextEntriesMax = contextEntriesUsually, receiptWindowMs = usualWindowMs } = options
    const latency = latencyMs === undefined ? {} : { latency: latencyMs }
    this.network = beside?.network ?? new SimNetwork({ time, random, ...latency })
    const network = this.network
    const peerAddress = (index: number) => addressOf(this.place, index, 9801)
    const { seedNames = [] } = options
    const named = Map.groupBy(seedNames.keys(), (i) => seedNames[i] ?? '')
    for (const [name, indices] of named) network.alias(name, ...indices.map(peerAddress))
    const length = options.nodes + (options.spares ?? 0)
    const addresses = Array.from({ length }, (_, i) => seedNames[i] ?? peerAddress(i))
    const seeds = addresses.join(',')
    // A cluster is founded only if all seeds answer, so the further nodes become seeds afterwards.
    const initial = addresses.slice(0, options.expectedNodes || options.nodes)
    let isFounded = false
    const isWithheld = (seed: string) =>
      !isFounded && addresses.includes(seed) && !initial.includes(seed)
    const onUp = (host: SimNode) => {
      const cluster = host.node?.cluster
      const noteFounding = () => {
        isFounded ||= typeof cluster?.id === 'string'
      }
      cluster?.onChange(noteFounding)
      noteFounding()
      this.onNodeUp(host)
    }
    this.nodes = Array.from({ length }, (_, i) => {
      const disk = new SimDisk({
        image: new Map(),
        random: random.fork(`disk/${i}`),
        writeMs: diskMs,
        readMsMax: options.readMsMax ?? 0
      })
      // The processes of a host share its clock.
      const draw = random.fork(`clock/${options.hosts?.[i] ?? i}`)
      const offsetMs = Math.floor(draw.between(-1, 1) * (options.clockOffsetMsMax ?? 0))
      const driftPpm = Math.floor(draw.between(-1, 1) * (options.driftPpmMax ?? 0))
      const configWith = (changed: readonly string[]) => {
        const names = new Set(changed.map(settingOf))
        const kept = (options.settings ?? []).filter((text) => !names.has(settingOf(text)))
        const settings = [...kept, ...changed]
        return simConfig(i, this.place, seeds, { ...options, partitions, settings })
      }
      const config = configWith([])
      const host = this.place === 0 ? config.node.id : `${config.node.id}/${this.place}`
      network.expect(config.node.peer, host)
      const ports = { time, network, disk, targetFiles, random, driftPpm, offsetMs, log }
      return new SimNode({
        ...{ config, host, configWith, contextEntriesMax, receiptWindowMs, isWithheld, onUp },
        ...ports
      })
    })
    for (const spare of this.nodes.slice(options.nodes)) spare.isAbsent = true
  }

  /** The nodes in service, running or not. */
  get present(): SimNode[] {
    return this.nodes.filter(({ isAbsent }) => !isAbsent)
  }

  /** Starts all nodes and returns whether they became ready in time. */
  async start(limitMs = 60_000): Promise<boolean> {
    for (const node of this.nodes) void node.start()
    if (this.#needsInit) {
      const haveMet = () => this.present.every(({ node }) => node !== null && this.#seesAll(node))
      if (!(await this.time.runUntil(haveMet, limitMs))) return false
      await this.settle(this.nodeAt(0).founding.init())
    }
    return this.untilReady(limitMs)
  }

  /** Like `start`, after a majority has lost its disks. The nodes must refuse to serve until an operator accepts the loss. */
  async startAfterLoss(): Promise<boolean> {
    assert.equal(await this.start(15_000), false, 'the emptied nodes wait')
    await this.settle(this.nodeAt(0).membership.recover({ force: true }))
    return this.untilReady(60_000)
  }

  /** The nodes that run on the same machine, the given one included. */
  processesBeside({ machine }: SimNode): SimNode[] {
    return this.nodes.filter((node) => node.machine === machine)
  }

  untilReady(limitMs: number): Promise<boolean> {
    return this.time.runUntil(
      () =>
        this.nodes.every(
          ({ node, isAbsent }) =>
            isAbsent || (node?.lifecycle.isReady === true && this.#seesAll(node))
        ),
      limitMs
    )
  }

  /** Throws if the node is down. */
  nodeAt(index: number): Node {
    const node = this.nodes[index]?.node ?? null
    assert.ok(node, `node ${index} is up`)
    return node
  }

  /** Advances time until the promise settles. */
  async settle<T>(promise: Promise<T>, limitMs = 60_000): Promise<T> {
    let settled = false
    const done = () => {
      settled = true
    }
    promise.then(done, done)
    await this.time.runUntil(() => settled, limitMs)
    if (!settled) throw new Error(`the promise did not settle within ${limitMs} virtual ms`)
    return promise
  }

  #seesAll({ peers, id }: { peers: { isUp(id: string): boolean }; id: string }): boolean {
    return this.nodes.every((other) => other.id === id || other.isAbsent || peers.isUp(other.id))
  }
}

/** The name in `name=value`. */
function settingOf(text: string): string {
  return text.slice(0, text.indexOf('='))
}

function addressOf(cluster: number, index: number, port: number): string {
  return `10.0.${cluster}.${index + 1}:${port}`
}

function simConfig(
  index: number,
  cluster: number,
  seeds: string,
  options: SimClusterOptions & { readonly partitions: number }
): Config {
  const settings = options.settings ?? []
  const names = new Set(settings.map(settingOf))
  const usual = [
    `cluster.expectedNodes=${options.expectedNodes ?? (options.hosts ? 0 : options.nodes)}`,
    'cluster.secret=the simulated secret',
    'http.auth.open=true',
    // The default depends on the machine.
    'storage.memory=1GiB',
    `cluster.partitions=${options.partitions}`
  ]
  const set = [...usual.filter((text) => !names.has(settingOf(text))), ...settings]
  if (index >= options.nodes) set.push(...(options.spareSettings ?? []))
  const region = options.regions?.[index]
  if (region !== undefined) set.push(`node.region=${region}`)
  const host = options.hosts?.[index]
  if (host !== undefined) set.push(`node.host=${host}`)
  const id = `n${index + 1}`
  const [peer, http] = [9801, 8801].map((port) => addressOf(cluster, index, port))
  const hasSeeds = settings.some((text) => settingOf(text) === 'seeds')
  const { set: plain, env } = withSecretsAsVariables(set)
  const flags = { id, peer, http, ...(hasSeeds ? {} : { seeds }), set: plain }
  return loadConfig({ flags, env, readFile: () => '' })
}
