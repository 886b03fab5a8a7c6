import { spareLingerMs } from '../../core/limits.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Peers } from '../peers/peers.ts'

/** A client that sends one request at a time never leaves this many unanswered on its fastest replica. */
const busyBacklogMin = 3

/**
 * Chooses the replica whose copy of a write may wait for later ones, so that they share a message and a sync. Only a node
 * with concurrent requests has such a replica (docs/decisions/0070-spare-replicas.md).
 */
export class SpareReplicas {
  readonly #peers: Peers
  readonly #cluster: ClusterState
  #busyUntilMs = Number.NEGATIVE_INFINITY

  constructor(peers: Peers, cluster: ClusterState) {
    this.#peers = peers
    this.#cluster = cluster
  }

  /** Returns the peer with the longest backlog, if the other nodes of this region are enough. Otherwise it returns null. */
  among(
    peers: readonly string[],
    isEnough: (isPrompt: (id: string) => boolean) => boolean
  ): string | null {
    const cluster = this.#cluster
    let spare: string | null = null
    let longest = -1
    let shortest = Number.POSITIVE_INFINITY
    for (const id of peers) {
      if (cluster.isFar(id)) continue
      const backlog = this.#peers.backlogOf(id)
      shortest = Math.min(shortest, backlog)
      if (backlog <= longest) continue
      spare = id
      longest = backlog
    }
    if (spare === null) return null
    const nowMs = this.#peers.tick.startMs
    if (shortest >= busyBacklogMin) this.#busyUntilMs = nowMs + spareLingerMs
    if (nowMs >= this.#busyUntilMs) return null
    return isEnough((id) => id !== spare && !cluster.isFar(id)) ? spare : null
  }
}
