import { equalBytes } from '../../core/bytes.ts'
import { majority } from '../../ring/replication.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { EncodedRecord } from '../cluster/table/records.ts'
import { type GossipPeer, pullRecords, pushRecords } from './metadata-gossip.ts'
import type { Peers } from './peers.ts'

interface SpreadOptions {
  /**
   * - `majority`: until a majority of the members has the records on disk.
   * - `all`: until every node has them on disk or has failed to answer. This node then also holds all that they hold.
   */
  readonly until: 'majority' | 'all'
  readonly timeoutMs: number
}

/** The nodes that the records have reached. The counts cover the members of the ring, including this node. */
export interface Reach {
  readonly asked: number
  readonly needed: number
  readonly answered: number
  /** The members that are up, but did not respond in time. */
  readonly slow: number
  /** The ids of all nodes that have not confirmed the records. */
  readonly unreached: readonly string[]
}

/**
 * Sends records of the gossiped table to all other nodes. The caller has merged them on this node. Gossip brings them to
 * the nodes that this misses. Never rejects.
 */
export function spread(
  { cluster, peers }: { readonly cluster: ClusterState; readonly peers: Peers },
  records: readonly EncodedRecord[],
  { until, timeoutMs }: SpreadOptions
): Promise<Reach> {
  const { memberIds } = cluster.ring
  const [asked, needed] = [memberIds.length, majority(memberIds.length)]
  const others = cluster.others.map(({ id }) => id)
  const unreached = new Set(others)
  const awaited = new Set(until === 'all' ? others : others.filter((id) => memberIds.includes(id)))
  let slow = 0
  const deliver = async (peer: GossipPeer) => {
    const pushed = await pushRecords(cluster, peer, records)
    if (typeof pushed === 'string' || until === 'majority') return pushed
    return equalBytes(pushed.digest, cluster.table.digest) ? pushed : pullRecords(cluster, peer)
  }
  return new Promise((resolve) => {
    const resolveIfOver = () => {
      const answered = memberIds.filter((id) => !unreached.has(id)).length
      const isOver = awaited.size === 0 || (until === 'majority' && answered >= needed)
      if (isOver) resolve({ asked, needed, answered, slow, unreached: [...unreached] })
    }
    resolveIfOver()
    for (const id of others) {
      const peer: GossipPeer = { id, ask: (request) => peers.ask(id, 'small', request, timeoutMs) }
      void deliver(peer).then((result) => {
        if (typeof result !== 'string') unreached.delete(id)
        else if (result === 'silent' && peers.isUp(id) && memberIds.includes(id)) slow++
        awaited.delete(id)
        resolveIfOver()
      })
    }
  })
}
