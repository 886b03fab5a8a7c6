import { equalBytes } from '../../core/bytes.ts'
import { idsOf } from '../../core/lists.ts'
import type { TimerHandle, Timers } from '../../core/ports.ts'
import { countHosts } from '../../ring/hosts.ts'
import { majority } from '../../ring/quorum.ts'
import type { TableQuorum } from '../../ring/table-quorums.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { EncodedRecord } from '../cluster/table/records.ts'
import { type GossipPeer, pullRecords, pushRecords } from './metadata-gossip.ts'
import type { Peers } from './peers.ts'

interface SpreadOptions {
  /**
   * - `majority`: until a majority of the hosts has the records on disk. See `countHosts`.
   * - `all`: until every node has them on disk or has failed to answer. This node then also holds all that they hold.
   * - a quorum: until such nodes have them on disk, in one ring epoch. Only nodes with a whole table count.
   */
  readonly until: 'majority' | 'all' | TableQuorum
  /** How long to wait for the other nodes once enough have the records. Default: 0. */
  readonly stragglersMs?: number
  readonly timeoutMs: number
}

/** The nodes that the records have reached. The counts cover the hosts of the ring, including this node's. */
export interface Reach {
  readonly asked: number
  readonly needed: number
  readonly answered: number
  /** Whether the majority, or the quorum in `until`, has the records. */
  readonly isEnough: boolean
  /** Whether that would be so with the nodes that are up, but did not respond in time. */
  readonly mayBeEnough: boolean
  /** The ids of all nodes that have not confirmed the records. */
  readonly unreached: readonly string[]
}

interface SpreadContext {
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly timers: Timers
}

/**
 * Sends records of the gossiped table to all other nodes. The caller has merged them on this node. Gossip brings them to
 * the nodes that this call misses. Without records, it fetches the records of the other nodes. Never rejects.
 */
export function spread(
  { cluster, peers, timers }: SpreadContext,
  records: readonly EncodedRecord[],
  { until, stragglersMs = 0, timeoutMs }: SpreadOptions
): Promise<Reach> {
  const { ring } = cluster
  const { memberIds } = ring
  const asked = countHosts(ring, memberIds, () => true).hosts
  const needed = majority(asked)
  const others = idsOf(cluster.others)
  const unreached = new Set(others)
  const failed = new Set<string>()
  const awaited = new Set(until === 'all' ? others : others.filter((id) => memberIds.includes(id)))
  const isQuorum = typeof until === 'function'
  // With the metadata, the peer learns this node's ring, and answers with a newer one if it has that.
  const sent = isQuorum ? [cluster.metadataRecord, ...records] : records
  const countWithout = (ids: ReadonlySet<string>) =>
    countHosts(ring, memberIds, (id) => !ids.has(id)).passing
  const isEnoughWithout = (ids: ReadonlySet<string>) =>
    isQuorum
      ? cluster.ring === ring && cluster.standing.isWhole && until(ring, (id) => !ids.has(id))
      : countWithout(ids) >= needed
  const deliver = async (peer: GossipPeer) => {
    const pushed = await pushRecords(cluster, peer, sent)
    if (typeof pushed === 'string') return pushed
    if (isQuorum && pushed.loss !== '') return 'refused'
    if (until !== 'all' && records.length > 0) return pushed
    return equalBytes(pushed.digest, cluster.table.digest) ? pushed : pullRecords(cluster, peer)
  }
  const { promise, resolve } = Promise.withResolvers<Reach>()
  let timer: TimerHandle | null = null
  const end = () => {
    timers.clear(timer)
    resolve({
      asked,
      needed,
      answered: countWithout(unreached),
      isEnough: isEnoughWithout(unreached),
      mayBeEnough: isEnoughWithout(failed),
      unreached: [...unreached]
    })
  }
  const endIfOver = () => {
    if (awaited.size === 0) return end()
    if (until === 'all' || !isEnoughWithout(unreached)) return
    if (stragglersMs === 0) end()
    else timer ??= timers.set(end, stragglersMs)
  }
  endIfOver()
  for (const id of others) {
    const peer: GossipPeer = { id, ask: (request) => peers.ask(id, 'small', request, timeoutMs) }
    void deliver(peer).then((result) => {
      if (typeof result !== 'string') unreached.delete(id)
      else if (result !== 'silent' || !peers.isUp(id)) failed.add(id)
      awaited.delete(id)
      endIfOver()
    })
  }
  return promise
}
