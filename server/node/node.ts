import type { AnnealError } from '../../core/errors.ts'
import type { Clock, Log, RandomSource, TimerHandle, Timers, Transport } from '../../core/ports.ts'
import type { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import type { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import type { WatermarkAges } from '../../repair/tombstones/watermark-ages.ts'
import type { Database } from '../../storage/rows/database.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Config } from '../config/schema.ts'
import type { Peers } from '../peers/peers.ts'
import type { DiskSpace, DiskWatch } from '../process/full-disk.ts'
import type { DataService } from '../requests/data-service.ts'
import type { KeyInspection } from '../requests/key-inspection.ts'
import type { KeyRepair } from '../requests/key-repair.ts'
import type { KeyScan } from '../requests/list/key-scan.ts'
import type { NodeMetrics } from './metrics/node-metrics.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { OpenedIngest } from './open-ingest.ts'
import type { NodeRepair } from './open-repair.ts'
import type { QuarantineDesk } from './quarantine-admin.ts'

/** Everything that a node needs from the world. */
export interface NodePorts {
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly transport: Transport
  readonly database: Database
  /** It is what could be read of a damaged one: rows of any partition may be missing, or old. */
  readonly isSalvaged: boolean
  readonly log: Log
  readonly config: Config
  /** Tells the data directory from a copy of it, wherever its disk is mounted; empty where it cannot be told. */
  readonly directoryMark: string
  /** The release of the software, for people. */
  readonly release: string
  /** Null where there is no disk to watch. */
  readonly readDisk: (() => Promise<DiskSpace>) | null
  /** How late the event loop has run what was due lately. */
  readonly eventLoopDelayMs: () => number
  /** Of a whole context: see `contextEntriesFor`. A simulated node has fewer, as if its keys were years old. */
  readonly contextEntriesMax?: number
  /** The node cannot go on: its storage has failed. */
  readonly onFailure: (error: AnnealError) => void
}

/** One condition of being ready. */
export interface ReadinessCheck {
  readonly name: string
  readonly ok: boolean
  readonly detail: string
}

const aloneAfterMs = 1500

/** One node: a function of its ports. Production and the simulator build the same one. */
export class Node {
  readonly config: Config
  readonly release: string
  readonly metrics: NodeMetrics
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly data: DataService
  readonly walk: KeyScan
  readonly inspection: KeyInspection
  readonly clock: Clock
  readonly log: Log
  readonly store: Store
  /** As in `NodePorts`. */
  readonly isSalvaged: boolean
  /** What arrives, and what has been proven about it. */
  readonly arriving: OpenedIngest
  readonly quarantine: QuarantineDesk
  readonly keyRepair: KeyRepair
  readonly watermarkAges: WatermarkAges
  readonly reports: ReportGossip
  /** What replicas missed that could not be reached. */
  readonly handoff: HintedHandoff
  readonly repair: NodeRepair
  /** How long the requests of users take, which repair gives way to. */
  readonly foreground: ForegroundLatency
  readonly #disk: DiskWatch | null
  readonly #timers: Timers
  readonly #startedMs: number
  readonly #failure: () => AnnealError | null
  readonly #shortage: () => string | null
  #announceTimer: TimerHandle | null = null
  #stopping = false

  constructor(parts: NodeParts) {
    const { ports, store, cluster, peers, data, walk, inspection, disk, metrics } = parts
    this.config = ports.config
    this.release = ports.release
    this.clock = ports.clock
    this.log = ports.log
    this.metrics = metrics
    this.store = store
    this.isSalvaged = ports.isSalvaged
    this.arriving = parts.arriving
    this.quarantine = parts.quarantine
    this.keyRepair = parts.keyRepair
    this.watermarkAges = parts.watermarkAges
    this.reports = parts.reports
    this.handoff = parts.handoff
    this.repair = parts.repair
    this.foreground = parts.foreground
    this.cluster = cluster
    this.peers = peers
    this.data = data
    this.walk = walk
    this.inspection = inspection
    this.#disk = disk
    this.#timers = ports.timers
    this.#startedMs = ports.clock.monotonic()
    this.#failure = parts.failure
    this.#shortage = parts.shortage
  }

  get id(): string {
    return this.config.node.id
  }

  get uptimeMs(): number {
    return this.clock.monotonic() - this.#startedMs
  }

  get isStopping(): boolean {
    return this.#stopping
  }

  /** Dials, and becomes a member: at once where nobody else is known of, otherwise after hearing what there is. */
  async start(): Promise<void> {
    await this.#disk?.start()
    const others = this.config.seeds.length > 0 || this.cluster.metadata.members.size > 1
    if (!others || this.cluster.self !== undefined) this.cluster.announceSelf()
    else this.#announceTimer = this.#timers.set(() => this.cluster.announceSelf(), aloneAfterMs)
    this.peers.start()
    this.reports.start()
    this.handoff.delivery.start()
    this.repair.start()
  }

  /** What has to hold before the node serves data. */
  readiness(): readonly ReadinessCheck[] {
    const { expectedNodes } = this.config.cluster
    const members = this.cluster.ring.memberIds.length
    const advice = this.expectsTooMany
      ? `, and none can be added to a cluster with data yet: set cluster.expectedNodes to ${members}`
      : ''
    const failure = this.#failure()
    const { self, others } = this.cluster
    const up = others.filter(({ id }) => this.peers.isUp(id)).length
    return [
      { name: 'storage', ok: failure === null, detail: failure?.message ?? 'open' },
      {
        name: 'members',
        ok: members >= Math.max(1, expectedNodes),
        detail: `${members} known, ${Math.max(1, expectedNodes)} expected${advice}`
      },
      {
        name: 'membership',
        ok: self !== undefined && self.state !== 'removed',
        detail: self?.state ?? 'not announced yet'
      },
      {
        name: 'peers',
        ok: this.#lacksPeers === null,
        detail: this.#lacksPeers ?? `${up} of ${others.length} up`
      },
      { name: 'running', ok: !this.#stopping, detail: this.#stopping ? 'stopping' : 'running' }
    ]
  }

  /** It waits for members that cannot come any more. */
  get expectsTooMany(): boolean {
    const { isClosed, ring } = this.cluster
    return isClosed && ring.memberIds.length < this.config.cluster.expectedNodes
  }

  /** What a node that is not being stopped lacks for being ready, in words; empty where it lacks nothing. */
  get unreadiness(): string {
    const unmet = this.readiness().filter(({ ok, name }) => !ok && name !== 'running')
    return unmet.map(({ name, detail }) => `${name}: ${detail}`).join('; ')
  }

  get isReady(): boolean {
    return this.servesData && !this.#stopping
  }

  /** Why a cluster of which every member is ready refuses reads and writes: see `memberShortage`. */
  get shortage(): string | null {
    return this.#shortage()
  }

  /** In a word, for people. */
  get state(): 'starting' | 'ready' | 'stopping' {
    if (this.#stopping) return 'stopping'
    return this.isReady ? 'ready' : 'starting'
  }

  /** As `readiness`, but for being about to stop, asked at every request. */
  get servesData(): boolean {
    const expected = Math.max(1, this.config.cluster.expectedNodes)
    const self = this.cluster.self
    return (
      this.#failure() === null &&
      this.cluster.ring.memberIds.length >= expected &&
      self !== undefined &&
      self.state !== 'removed' &&
      this.#lacksPeers === null
    )
  }

  /** Whom it has not reached yet, or why the others keep it out; null where neither is so. */
  get #lacksPeers(): string | null {
    const { awaited, shutOut } = this.peers
    return awaited.length > 0 ? `waiting for ${awaited.join(', ')}` : shutOut
  }

  /** Why its disk has no room for values; null where it has. */
  get diskRefusal(): string | null {
    return this.#disk?.refusal('value')?.message ?? null
  }

  /** Before something is changed that an operator wants written down. Errors: `disk_full` where there is no room for it. */
  checkDisk(): void {
    this.#disk?.checkRoom()
  }

  /** What an operator waits for to be written. Errors: as `checkDisk`, also where the room goes meanwhile. */
  written<T>(work: Promise<T>): Promise<T> {
    return this.#disk?.unlessFull(work) ?? work
  }

  /** From now on not ready, so that nobody sends anything new; what is in progress goes on. */
  beginStop(): void {
    this.#stopping = true
    this.peers.tellCondition()
  }

  /** Stops for good, leaving the mark of a clean stop. */
  async stop(): Promise<void> {
    this.#stopping = true
    if (this.#announceTimer !== null) this.#timers.clear(this.#announceTimer)
    this.#disk?.close()
    this.reports.close()
    this.handoff.delivery.close()
    await this.repair.stop()
    await this.peers.close()
    await this.store.close()
  }
}

/** What a node is made of: see `createNode`. */
export interface NodeParts {
  readonly ports: NodePorts
  readonly store: Store
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly data: DataService
  readonly walk: KeyScan
  readonly inspection: KeyInspection
  readonly keyRepair: KeyRepair
  readonly watermarkAges: WatermarkAges
  readonly disk: DiskWatch | null
  readonly metrics: NodeMetrics
  readonly arriving: OpenedIngest
  readonly quarantine: QuarantineDesk
  readonly reports: ReportGossip
  readonly handoff: HintedHandoff
  readonly repair: NodeRepair
  readonly foreground: ForegroundLatency
  readonly failure: () => AnnealError | null
  readonly shortage: () => string | null
}
