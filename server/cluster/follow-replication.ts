import type { Log } from '../../core/ports.ts'
import type { Ring } from '../../ring/ring.ts'
import type { DatabaseDirectory } from '../../storage/leveldb/database-directory.ts'

/** What a node knows about its cluster. */
interface KnownCluster {
  /** Null while the node belongs to no cluster. */
  readonly id: string | null
  readonly ring: Ring
  readonly standing: { readonly isWhole: boolean; readonly hadLoss: boolean }
  onChange(listener: () => void): void
}

const refillPollMs = 1000

/**
 * Records beside the database what a node must know if it cannot read that database: whether other nodes have its data,
 * and whether it is still being refilled. Returns a function that stops this and waits for the last record.
 */
export function followReplication(
  cluster: KnownCluster,
  selfId: string,
  files: DatabaseDirectory,
  log: Log
): () => Promise<void> {
  let recorded = Promise.resolve()
  const record = (write: () => Promise<void>) => {
    recorded = recorded
      .then(write)
      .catch((error: unknown) => log.warn({ error }, 'cannot write a mark in the data directory'))
  }

  const recordReplicas = () => {
    // An empty node does not know the ring, so the mark of its earlier database stays.
    if (cluster.id === null) return
    record(() => files.noteJoined())
    if (isSoleReplica(cluster.ring, selfId)) record(() => files.noteSoleReplica())
    else record(() => files.noteReplicated())
  }
  cluster.onChange(recordReplicas)
  recordReplicas()

  const recordRefill = () => {
    const { isWhole, hadLoss } = cluster.standing
    if (cluster.id === null || !isWhole || hadLoss) return
    clearInterval(refillPoll)
    record(() => files.noteRefilled())
  }
  const refillPoll = files.isRefilling ? setInterval(recordRefill, refillPollMs).unref() : undefined

  return () => {
    clearInterval(refillPoll)
    return recorded
  }
}

/** Whether some layout in force has a partition whose only living replica is this node. */
function isSoleReplica({ inForce, dead }: Ring, selfId: string): boolean {
  const isSole = (ids: readonly string[]) =>
    ids.includes(selfId) && ids.every((id) => id === selfId || dead.has(id))
  return inForce.some(({ replicas }) => replicas.some(isSole))
}
