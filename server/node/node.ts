import type { NodeBackup } from '../../backup/node-backup.ts'
import type { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import type { SpaceReclaim } from '../../storage/leveldb/space-reclaim.ts'
import type { Requests } from '../data/open-requests.ts'
import type { Founding } from '../membership/founding.ts'
import type { OverviewService } from '../status/overview-service.ts'
import type { Watches } from '../watch/watches.ts'
import type { NodeCore } from './open-core.ts'
import type { NodeRepair } from './open-repair.ts'
import type { QuarantineAdmin } from './quarantine-admin.ts'
import { Readiness, type ReadinessCheck } from './readiness.ts'
import type { RepairParts } from './repair-parts.ts'

/** The parts that `createNode` builds on the core. */
interface NodeParts extends RepairParts {
  readonly watches: Watches
  readonly repair: NodeRepair
  readonly reclaim: SpaceReclaim
  readonly founding: Founding
  readonly foreground: ForegroundLatency
  readonly quarantine: QuarantineAdmin
  readonly openOverview: (node: Omit<Node, 'overview' | 'backup'>) => OverviewService
  readonly openBackup: (node: Omit<Node, 'overview' | 'backup'>) => NodeBackup
}

export interface Node extends NodeCore, NodeParts {}

/**
 * One running node. It holds the parts that the routes, metrics and peer handlers use, and starts and stops them.
 * Production and the simulator both build it with `createNode`.
 */
// biome-ignore lint/suspicious/noUnsafeDeclarationMerging: the constructor assigns every field of the interface.
export class Node {
  readonly id: string
  readonly data: Requests['data']
  readonly membership: NodeRepair['membership']
  readonly overview: OverviewService
  readonly backup: NodeBackup
  readonly #readiness: Readiness
  readonly #startedMs: number
  #isRepairing = false
  #isStopping = false

  constructor(core: NodeCore, parts: NodeParts) {
    Object.assign(this, core, parts)
    this.id = core.selfId
    this.data = parts.requests.data
    this.membership = parts.repair.membership
    this.#readiness = new Readiness(core, parts.founding)
    this.#startedMs = core.clock.monotonic()
    // The overview and the backups use the rest of the node, so they are opened last.
    this.overview = parts.openOverview(this)
    this.backup = parts.openBackup(this)
  }

  /** Dials the peers, joins the cluster and starts the background work. */
  async start(): Promise<void> {
    const { disk, cluster, peers, founding } = this
    await disk.start()
    cluster.announceSelf()
    peers.start()
    cluster.onChange(() => this.#startRepair())
    this.#startRepair()
    this.requests.transitions.start()
    this.overview.start()
    this.backup.start()
    this.reclaim.start()
    await founding.start()
  }

  /**
   * Starts repair once the node has a ring. An empty node may hold rows and hints if it has lost only its metadata, and
   * must leave them alone until then.
   */
  #startRepair(): void {
    if (this.#isRepairing || this.#isStopping || this.cluster.id === null) return
    this.#isRepairing = true
    this.repair.start()
    this.repair.ballots.catchUps.start(this.founding.hasTakenPart)
  }

  /** Reports the node as not ready, so that new requests go elsewhere while it drains. */
  beginStop(): void {
    this.#isStopping = true
    this.watches.subscriptions.stop()
    this.relays.stopBatching()
    this.requests.commands.beginStop()
    void this.peers.announceCondition()
  }

  /** Stops the node and records a clean stop. */
  async stop(): Promise<void> {
    const { founding, disk, repair, peers, store } = this
    this.#isStopping = true
    this.watches.subscriptions.stop()
    this.requests.transitions.stop()
    founding.stop()
    repair.ballots.catchUps.stop()
    // A backup may be waiting for the budget, which ends with repair.
    const stopped = [this.overview.stop(), this.backup.stop(), this.reclaim.stop()]
    disk.close()
    this.throttle.close()
    await Promise.all([repair.stop(), ...stopped])
    await peers.close()
    await store.close()
  }

  get uptimeMs(): number {
    return this.clock.monotonic() - this.#startedMs
  }

  get isStopping(): boolean {
    return this.#isStopping
  }

  get isReady(): boolean {
    return this.servesData && !this.#isStopping
  }

  get state(): 'starting' | 'ready' | 'stopping' {
    if (this.#isStopping) return 'stopping'
    return this.isReady ? 'ready' : 'starting'
  }

  /** Whether all checks of `readiness` but `votes` and `running` pass. Cheap enough for every request. */
  get servesData(): boolean {
    return this.#readiness.servesData
  }

  readiness(): readonly ReadinessCheck[] {
    const detail = this.#isStopping ? 'stopping' : 'running'
    return [
      ...this.#readiness.checks(),
      ...this.#voteChecks(),
      { name: 'running', ok: !this.#isStopping, detail }
    ]
  }

  /** A rolling restart must not stop the next node before this one can vote in its place. */
  #voteChecks(): ReadinessCheck[] {
    if (!this.replica.ballots.isInUse) return []
    const { abstentions, hasWaited } = this.repair.ballots.catchUps
    const detail =
      abstentions.length === 0
        ? 'in all partitions'
        : `catching up in ${abstentions.length} partitions`
    return [{ name: 'votes', ok: abstentions.length === 0 || hasWaited, detail }]
  }

  /** Why `servesData` is false; empty if it is true. */
  get unreadiness(): string {
    const failed = this.#readiness.checks().filter(({ ok }) => !ok)
    return failed.map(({ name, detail }) => `${name}: ${detail}`).join('; ')
  }

  /** Why the cluster has too few members for its quorums; null if it has enough. */
  get shortage(): string | null {
    return this.requests.shortage()
  }

  /** Why the disk refuses values; null if it has room. */
  get diskRefusal(): string | null {
    return this.disk.refusal('value')?.message ?? null
  }
}
