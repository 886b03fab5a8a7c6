import type { Timers } from '../../core/ports.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { metadataFor } from './metadata-for-peer.ts'
import { versionOfRelease02 } from './protocol-versions.ts'
import type { PeerLinks } from './remote-node.ts'

const requestTimeoutMs = 5000

/**
 * Exchanges of the cluster document and of buckets, one at a time with each node: who asks for another meanwhile is told at
 * once.
 */
export class MetadataGossip {
  readonly #cluster: ClusterState
  readonly #timers: Timers
  readonly #underWay = new Set<PeerLinks>()

  constructor(cluster: ClusterState, timers: Timers) {
    this.#cluster = cluster
    this.#timers = timers
  }

  /**
   * Asks first and tells afterwards: a new node learns what the cluster is before it says what it takes itself for.
   * Nothing is sent where both documents are the same already.
   */
  start(links: PeerLinks, callback: () => void): void {
    const finish = this.#begin(links, callback)
    if (finish === null) return
    const { small } = links
    small.request({ kind: 'gossip', metadata: null }, requestTimeoutMs, (outcome) => {
      if (outcome.kind !== 'gossiped') return finish()
      if (!this.#cluster.merge(outcome.metadata)) {
        // Both took their first writes while they shook hands. The next handshake says what is wrong.
        links.giveUp('it is a node of another cluster')
        return finish()
      }
      this.#cluster.announceSelf()
      const metadata = metadataFor(small.version, this.#cluster)
      small.request({ kind: 'gossip', metadata }, requestTimeoutMs, (answer) => {
        if (answer.kind !== 'gossiped') return finish()
        this.#cluster.merge(answer.metadata)
        this.#fetchBuckets(links, 0, finish)
      })
    })
  }

  /** Only where both go by the same document: it says that they are of one cluster. What the peer lacks, it fetches itself. */
  fetchBuckets(links: PeerLinks): void {
    const finish = this.#begin(links, () => {})
    if (finish !== null) this.#fetchBuckets(links, 0, finish)
  }

  #fetchBuckets(links: PeerLinks, from: number, finish: () => void): void {
    if (links.small.version < versionOfRelease02) return finish()
    const { groupDigests } = this.#cluster.metadata.buckets
    const request = { kind: 'fetchBuckets', groupDigests, from } as const
    links.small.request(request, requestTimeoutMs, (outcome) => {
      if (outcome.kind !== 'bucketsFetched') return finish()
      this.#cluster.mergeBuckets(outcome.buckets)
      // It only rises, so that this ends whatever the peer says.
      if (outcome.next > from) this.#fetchBuckets(links, outcome.next, finish)
      else finish()
    })
  }

  /** What has to be called at the end; null where an exchange with the node is in progress. */
  #begin(links: PeerLinks, callback: () => void): (() => void) | null {
    if (this.#underWay.has(links)) {
      callback()
      return null
    }
    this.#underWay.add(links)
    return () => {
      this.#underWay.delete(links)
      callback()
    }
  }

  /** As `start`, but `callback` is told after `timeoutMs` at the latest. */
  startWithin(links: PeerLinks, timeoutMs: number, callback: () => void): void {
    let isOver = false
    const end = () => {
      if (isOver) return
      isOver = true
      this.#timers.clear(timer)
      callback()
    }
    const timer = this.#timers.set(end, Math.max(0, timeoutMs))
    this.start(links, end)
  }
}
