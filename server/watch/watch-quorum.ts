import { AnnealError } from '../../core/errors.ts'
import { countHosts } from '../../ring/hosts.ts'
import { isMetBy, majority } from '../../ring/quorum.ts'
import { allPartitions, type Ring } from '../../ring/ring.ts'
import type { WatchedCluster, WatchPeers } from './watch-ports.ts'

/** The quorum of a watch. It is a majority of the replicas, in this node's region if there are regions. */
export const watchQuorum = 'local_quorum'

/** The most results of `isMetBy` that are cached. */
const knownNodeSetsMax = 256

type QuorumCluster = Pick<WatchedCluster, 'selfId' | 'ring' | 'quorumOf'>

/** Decides whether this node hears from enough other nodes to serve a watch. */
export class WatchQuorum {
  readonly #cluster: QuorumCluster
  readonly #peers: Pick<WatchPeers, 'isRunning'>
  /** The cached results of `isMetBy`. */
  readonly #results = new Map<string, boolean>()
  /** The ring to which the cached results apply. */
  #ring: Ring

  constructor(cluster: QuorumCluster, peers: Pick<WatchPeers, 'isRunning'>) {
    this.#cluster = cluster
    this.#peers = peers
    this.#ring = cluster.ring()
  }

  /** Whether these nodes include the quorum of a watch in every partition. */
  isMetBy(nodes: readonly string[]): boolean {
    const ring = this.#cluster.ring()
    if (ring !== this.#ring || this.#results.size >= knownNodeSetsMax) this.#results.clear()
    this.#ring = ring
    const name = nodes.toSorted().join(' ')
    const isMetIn = (partition: number) =>
      isMetBy(this.#cluster.quorumOf(watchQuorum, partition), (id) => nodes.includes(id))
    return this.#results.getOrInsertComputed(name, () => allPartitions(ring).every(isMetIn))
  }

  /**
   * Returns an error if this node is cut off, and otherwise null. A node that is cut off gets no notices and starts no
   * reads, so without this check its watchers would look healthy for ever.
   *
   * The node must reach a majority of the hosts in its region, because no other node there would serve its clients better.
   * A host that is alone in its region is always such a majority, so it must reach a majority of the whole cluster instead.
   */
  cutOffError(): AnnealError | null {
    const { selfId } = this.#cluster
    const { isRunning } = this.#peers
    const ring = this.#cluster.ring()
    const near = ring.memberIds.filter((id) => ring.regionOf(id) === ring.regionOf(selfId))
    const region = countHosts(ring, near, isRunning)
    const { hosts, passing } =
      region.hosts > 1 ? region : countHosts(ring, ring.memberIds, isRunning)
    if (hosts === 0 || passing >= majority(hosts)) return null
    const message = `node ${selfId} reaches only ${passing} of ${hosts} hosts and may miss changes; continue on another node`
    return new AnnealError('quorum_unavailable', message)
  }
}
