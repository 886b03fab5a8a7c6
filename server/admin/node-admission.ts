import type { Timers } from '../../core/ports.ts'
import type { AdmissionApi, TokenDoubt } from '../api/gateway-api.ts'
import type { TokenRecord } from '../cluster/access/token-record.ts'
import type { ClusterClock } from '../cluster/cluster-clock.ts'
import { type ClusterState, isPresent } from '../cluster/cluster-state.ts'
import type { Health } from '../health/health.ts'
import type { Peers } from '../peers/peers.ts'
import { spread } from '../peers/spread-records.ts'

interface AdmissionParts {
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly health: Pick<Health, 'stalledMsSince'>
  readonly clock: Pick<ClusterClock, 'isAgreed'>
  readonly timers: Timers
  /** Returns why the node does not serve data, or null if it does. */
  readonly unreadiness: () => string | null
  readonly started: Promise<unknown>
}

/** Answers the questions of the gateway from the state of the cluster and of the peer links. */
export class NodeAdmission implements AdmissionApi {
  readonly #parts: AdmissionParts
  #hasCaughtUp = false

  constructor(parts: AdmissionParts) {
    this.#parts = parts
  }

  unreadiness(): string | null {
    return this.#parts.unreadiness()
  }

  untilStarted(): Promise<unknown> | null {
    return this.#parts.cluster.id === null ? this.#parts.started : null
  }

  findToken(id: string): TokenRecord | undefined {
    return this.#parts.cluster.tokens.get(id)
  }

  tokenDoubt(): TokenDoubt | null {
    if (this.isFormerMember()) return 'former-member'
    if (this.#parts.peers.isolationReason !== null) return 'isolated'
    this.#hasCaughtUp ||= this.#knowsMissedTokens()
    return this.#hasCaughtUp ? null : 'not-caught-up'
  }

  isFormerMember(): boolean {
    const { self } = this.#parts.cluster
    return self !== undefined && !isPresent(self)
  }

  wasPaused(): boolean {
    return this.#parts.peers.wasPaused
  }

  wasPausedSince(sinceMs: number): boolean {
    return this.#parts.peers.wasPausedSince(sinceMs)
  }

  stalledMsSince(sinceMs: number): number {
    return this.#parts.health.stalledMsSince(sinceMs)
  }

  knowsTime(): boolean {
    return this.#parts.clock.isAgreed
  }

  async fetchRecords(timeoutMs: number): Promise<boolean> {
    const { cluster, peers, timers } = this.#parts
    const reach = await spread({ cluster, peers, timers }, [], { until: 'majority', timeoutMs })
    return reach.isEnough
  }

  /**
   * Whether this node has learned what it missed while it was down. Otherwise a restart, or an old disk, would bring a
   * revoked token back for a moment. A node that reaches no peer trusts its disk, unless that was restored or salvaged.
   */
  #knowsMissedTokens(): boolean {
    const { peers, cluster } = this.#parts
    if (peers.awaited.length > 0) return false
    const mustAsk = cluster.others.some(({ id }) => !cluster.standing.isWhole || peers.isUp(id))
    return cluster.table.hasCaughtUp || !mustAsk
  }
}
