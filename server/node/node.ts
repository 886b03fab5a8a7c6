import type { NodeBackup } from '../../backup/node-backup.ts'
import type { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import type { SpaceReclaim } from '../../storage/leveldb/space-reclaim.ts'
import { removedNotice } from '../cluster/own-record.ts'
import type { Founding } from '../membership/founding.ts'
import type { Requests } from '../requests/open-requests.ts'
import type { History } from '../status/history/history.ts'
import type { OverviewService } from '../status/overview-service.ts'
import type { NodeCore } from './open-core.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { NodeRepair } from './open-repair.ts'
import type { Replica } from './open-replica.ts'
import type { QuarantineAdmin } from './quarantine-admin.ts'

/** One running node. Production and the simulator both build it with `createNode`. */
export type Node = NodeParts &
  NodeLifecycle & { readonly overview: OverviewService; readonly backup: NodeBackup }

interface NodeParts extends Readonly<NodeCore> {
  readonly replica: Replica
  readonly handoff: HintedHandoff
  readonly requests: Requests
  readonly data: Requests['data']
  readonly repair: NodeRepair
  readonly membership: NodeRepair['membership']
  readonly reclaim: SpaceReclaim
  readonly founding: Founding
  readonly foreground: ForegroundLatency
  readonly quarantine: QuarantineAdmin
  readonly history: History
}

export interface ReadinessCheck {
  readonly name: string
  readonly ok: boolean
  readonly detail: string
}

/** Starts and stops the parts of a node, and decides whether it is ready. */
export class NodeLifecycle {
  readonly id: string
  readonly #parts: NodeParts
  readonly #startedMs: number
  #isRepairing = false
  #isStopping = false
  /** Work that needs the whole node, and starts and stops with it. */
  readonly services: { start(): void; stop(): Promise<void> | void }[] = []

  constructor(parts: NodeParts) {
    this.id = parts.selfId
    this.#parts = parts
    this.#startedMs = parts.clock.monotonic()
  }

  /** Dials the peers, joins the cluster and starts the background work. */
  async start(): Promise<void> {
    const { disk, cluster, peers, founding } = this.#parts
    await disk?.start()
    cluster.announceSelf()
    peers.start()
    cluster.onChange(() => this.#startRepair())
    this.#startRepair()
    for (const service of this.services) service.start()
    await founding.start()
  }

  /**
   * Starts repair once the node has a ring. An empty node may hold rows and hints if it has lost only its metadata, and
   * must leave them alone until then.
   */
  #startRepair(): void {
    if (this.#isRepairing || this.#isStopping || this.#parts.cluster.id === null) return
    this.#isRepairing = true
    this.#parts.repair.start()
  }

  /** Reports the node as not ready, so that new requests go elsewhere while it drains. */
  beginStop(): void {
    this.#isStopping = true
    this.#parts.relays.stopBatching()
    void this.#parts.peers.announceCondition()
  }

  /** Stops the node and records a clean stop. */
  async stop(): Promise<void> {
    const { founding, disk, repair, peers, store } = this.#parts
    this.#isStopping = true
    founding.stop()
    // A backup may be waiting for the budget, which ends with repair.
    const stopped = this.services.map((service) => service.stop())
    disk?.close()
    this.#parts.throttle.close()
    await Promise.all([repair.stop(), ...stopped])
    await peers.close()
    await store.close()
  }

  get uptimeMs(): number {
    return this.#parts.clock.monotonic() - this.#startedMs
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

  /** Whether all checks of `readiness` but `running` pass. Cheap enough for every request. */
  get servesData(): boolean {
    const { cluster, failure } = this.#parts
    const { self } = cluster
    return (
      failure() === null &&
      cluster.id !== null &&
      self !== undefined &&
      self.state !== 'removed' &&
      this.#peerProblem === null
    )
  }

  readiness(): readonly ReadinessCheck[] {
    const { cluster, peers, failure, founding } = this.#parts
    const { self, others } = cluster
    const up = others.filter(({ id }) => peers.isUp(id)).length
    return [
      { name: 'storage', ok: failure() === null, detail: failure()?.message ?? 'open' },
      {
        name: 'members',
        ok: cluster.id !== null,
        detail:
          cluster.id === null ? founding.waitingReason : `${cluster.ring.memberIds.length} known`
      },
      {
        name: 'membership',
        ok: self !== undefined && self.state !== 'removed',
        detail: self?.state === 'removed' ? removedNotice : (self?.state ?? 'not announced yet')
      },
      {
        name: 'peers',
        ok: this.#peerProblem === null,
        detail: this.#peerProblem ?? `${up} of ${others.length} up`
      },
      { name: 'running', ok: !this.#isStopping, detail: this.#isStopping ? 'stopping' : 'running' }
    ]
  }

  /** Why `servesData` is false; empty if it is true. */
  get unreadiness(): string {
    const failed = this.readiness().filter(({ ok, name }) => !ok && name !== 'running')
    return failed.map(({ name, detail }) => `${name}: ${detail}`).join('; ')
  }

  /** Why the cluster has too few members for its quorums; null if it has enough. */
  get shortage(): string | null {
    return this.#parts.requests.shortage()
  }

  /** Why the disk refuses values; null if it has room. */
  get diskRefusal(): string | null {
    return this.#parts.disk?.refusal('value')?.message ?? null
  }

  /** Throws `disk_full` if there is no room to store an operator's change. */
  checkDisk(): void {
    this.#parts.disk?.checkRoom()
  }

  /** Waits for a write, but rejects with `disk_full` if the disk fills up first. */
  written<T>(work: Promise<T>): Promise<T> {
    return this.#parts.disk?.unlessFull(work) ?? work
  }

  get #peerProblem(): string | null {
    const { awaited, isolationReason } = this.#parts.peers
    return awaited.length > 0 ? `waiting for ${awaited.join(', ')}` : isolationReason
  }
}
