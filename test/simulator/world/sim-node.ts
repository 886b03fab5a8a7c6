import { AnnealError } from '../../../core/errors.ts'
import type { Log } from '../../../core/ports.ts'
import { deriveKeys } from '../../../core/secrets.ts'
import type { Config } from '../../../server/config/schema.ts'
import { createNode } from '../../../server/node/create-node.ts'
import { beginDrain, type Node, startNode, stopNode } from '../../../server/node/node.ts'
import { redisChanges } from '../../../server/redis/commands/command-list.ts'
import { openWithValueFiles } from '../../../storage/values/open-values.ts'
import { type TargetFiles, targetPort } from './memory-target.ts'
import { NodeTime } from './node-time.ts'
import type { SeededRandom } from './seeded-random.ts'
import type { DiskImage, SimDisk } from './sim-disk.ts'
import type { SimNetwork } from './sim-network.ts'
import { diskOfStore } from './stored-row.ts'
import type { VirtualTime } from './virtual-time.ts'

export interface SimNodeOptions {
  readonly config: Config
  /** The host name. Defaults to the node id. */
  readonly host?: string
  /** Returns the configuration with additional settings in `--set` syntax. */
  readonly configWith: (settings: readonly string[]) => Config
  readonly time: VirtualTime
  readonly network: SimNetwork
  readonly disk: SimDisk
  readonly targetFiles: TargetFiles
  readonly random: SeededRandom
  readonly driftPpm: number
  readonly contextEntriesMax: number
  readonly receiptWindowMs: number
  readonly offsetMs: number
  readonly log: Log
  /** Whether the seed is left out of the settings at this start. */
  readonly isWithheld: (seed: string) => boolean
  readonly onUp: (node: SimNode) => void
}

export type SimNodeState = 'down' | 'starting' | 'up' | 'stopping'

/** A simulated node across its restarts: the production code on simulated ports. */
export class SimNode {
  readonly id: string
  readonly host: string
  /** The setting `node.host`. Several nodes may share it, whereas `host` is the name of one node in the network. */
  readonly machine: string
  readonly region: string | null
  readonly disk: SimDisk
  /** Changes when the disk is replaced, as the inode of a real directory does. */
  directoryMark: string
  /** A machine that is not in service: it has yet to be set up, has been switched off, or is dead. It does not start. */
  isAbsent = false
  /** How long the node goes on after its storage has failed, as a real process does while it drains. With 0, it crashes at once. */
  drainMs = 0
  /** The keys for later starts. */
  keys = simulatedKeys
  readonly #options: SimNodeOptions
  #config: Config
  #node: Node | null = null
  #nodeTime: NodeTime | null = null
  #state: SimNodeState = 'down'
  #lives = 0
  #boots = 0
  #offsetMs: number
  #pausedMs = Number.NEGATIVE_INFINITY
  /** The fatal errors that have stopped the node. */
  readonly failures: AnnealError[] = []

  constructor(options: SimNodeOptions) {
    this.#options = options
    this.#config = options.config
    this.id = options.config.node.id
    this.host = options.host ?? this.id
    this.machine = options.config.node.host ?? this.id
    this.region = options.config.node.region
    this.disk = options.disk
    this.directoryMark = this.host
    this.#offsetMs = options.offsetMs
  }

  get state(): SimNodeState {
    return this.#state
  }

  /** Increases with every start and every stop. */
  get lives(): number {
    return this.#lives
  }

  /** The peer address. */
  get address(): string {
    return this.#config.node.peer
  }

  /** The running node, or null. */
  get node(): Node | null {
    return this.#state === 'up' ? this.#node : null
  }

  /** Starts the node. The caller must advance virtual time while it waits. */
  async start(): Promise<void> {
    if (this.#state !== 'down' || this.isAbsent) return
    const life = ++this.#lives
    this.#state = 'starting'
    const { time, network, random, driftPpm, log, contextEntriesMax } = this.#options
    const nodeTime = new NodeTime(time, { driftPpm, offsetMs: this.#offsetMs })
    this.#nodeTime = nodeTime
    const transport = network.transportFor(this.host)
    const lifeRandom = random.fork(`${this.id}/${life}`)
    const seeds = this.#config.seeds.filter((seed) => !this.#options.isWithheld(seed))
    const disk = await this.disk.open(nodeTime.timers)
    try {
      const { database, values, isSalvaged, onStarted } = await openWithValueFiles(
        disk,
        this.disk.files.open(nodeTime.timers),
        this.disk.syncedMark,
        log
      )
      const node = await createNode({
        keys: this.keys,
        tls: { http: null, peer: null },
        machineClock: nodeTime.clock,
        boot: { id: `${this.host}/${this.#boots}`, uptimeMs: nodeTime.startMs },
        timers: nodeTime.timers,
        random: lifeRandom,
        transport,
        database,
        values,
        isSalvaged,
        log,
        config: { ...this.#config, seeds },
        sharedHttp: '',
        directoryMark: this.directoryMark,
        release: 'simulated',
        changeFunctions: redisChanges,
        contextEntriesMax,
        receiptWindowMs: this.#options.receiptWindowMs,
        auditLog: log,
        settings: null,
        tracer: null,
        usage: null,
        environment: {},
        openTarget: targetPort(this.#options.targetFiles, nodeTime.timers, lifeRandom),
        readDisk: async () => ({ freeBytes: this.disk.freeBytes, totalBytes: 2e12 }),
        eventLoopDelayMs: () => 0,
        cpuMs: () => 0,
        onFailure: (error) => {
          this.failures.push(error)
          if (life === this.#lives) this.#stopAfterFailure()
        }
      })
      if (life !== this.#lives) return
      this.#node = node
      const followLevel = () => values.followFeatureLevel(node.cluster.featureLevel)
      node.cluster.featureLevels.onChange(followLevel)
      followLevel()
      diskOfStore.set(node.store, this.disk)
      await startNode(node)
      if (life !== this.#lives) return
      onStarted()
      this.#state = 'up'
      this.#options.onUp(this)
    } catch (thrown) {
      // A disk error during startup is fatal, as in a real process.
      this.failures.push(AnnealError.from(thrown))
      if (life === this.#lives) this.crash()
    }
  }

  #stopAfterFailure(): void {
    const { node } = this
    if (node === null || this.drainMs === 0) return this.crash()
    this.#nodeTime?.timers.set(() => beginDrain(node), this.drainMs / 50)
    this.#nodeTime?.timers.set(() => this.crash(), this.drainMs)
  }

  /** Kills the node and discards its pending work. */
  crash(): void {
    if (this.#state === 'down') return
    this.#end()
    this.disk.crash()
  }

  get isPaused(): boolean {
    return this.#state !== 'down' && this.#options.network.isPaused(this.host)
  }

  /** The time of the last pause, or negative infinity. */
  get pausedMs(): number {
    return this.#pausedMs
  }

  /** Pauses the process, as a debugger or swapping would. Its clocks keep running. */
  pause(): void {
    if (this.#state !== 'up' || this.isPaused) return
    this.#pausedMs = this.#options.time.nowMs
    this.#nodeTime?.pause()
    this.#options.network.pause(this.host)
  }

  /** Resumes the process. As in Node.js, timers fire before peer messages are read. */
  resume(): void {
    if (!this.isPaused) return
    this.#nodeTime?.resume()
    this.#options.network.resume(this.host)
  }

  /** Stops the node gracefully. */
  async stop(): Promise<void> {
    const node = this.node
    if (node === null || this.isPaused) return
    const life = this.#lives
    this.#state = 'stopping'
    try {
      await stopNode(node)
    } catch (thrown) {
      this.failures.push(AnnealError.from(thrown))
    }
    if (life !== this.#lives || this.#state !== 'stopping') return
    this.#end()
  }

  /** Overrides the cluster's settings for later starts. */
  changeSettings(settings: readonly string[]): void {
    this.#config = this.#options.configWith(settings)
  }

  replaceDisk(image: DiskImage): void {
    if (this.#state !== 'down') throw new Error('the node must be down to replace its disk')
    this.disk.replace(image)
    this.directoryMark = `${this.host}@${this.#lives}`
  }

  /** Restores a snapshot of the volume, which keeps the inode of the directory. */
  rollBackDisk(image: DiskImage): void {
    if (this.#state !== 'down') throw new Error('the node must be down to roll its disk back')
    this.disk.replace(image, true)
  }

  salvageDisk(older: DiskImage): void {
    if (this.#state !== 'down') throw new Error('the node must be down to salvage its disk')
    this.disk.salvage(older)
  }

  /** Crashes the machine. The next process cannot continue the monotonic clock. */
  reboot(): void {
    this.crash()
    this.#boots++
  }

  /** Shifts the cluster's time in this process alone. It magnifies the small differences that remain between nodes. */
  skewTime(byMs: number): void {
    const clock = this.node?.clock
    if (clock === undefined) throw new Error('the node must be up to skew its time')
    const now = clock.now.bind(clock)
    clock.now = () => now() + byMs
  }

  /** Steps the machine's wall clock. */
  jumpClock(byMs: number): void {
    this.#offsetMs += byMs
    this.#nodeTime?.jump(byMs)
  }

  /** Lets the monotonic clock of the process leap together with its wall clock. */
  leapClocks(byMs: number): void {
    this.#nodeTime?.leap(byMs)
  }

  #end(): void {
    this.#lives++
    this.#state = 'down'
    this.#nodeTime?.stop()
    this.#nodeTime = null
    this.#node = null
    this.#options.network.crash(this.host)
  }
}

/** The keys of every simulated cluster. Deriving them takes real time, so it cannot happen during a life. */
export const simulatedKeys = await deriveKeys('anneal', 'simulated')
