import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../../server/node/node.ts'
import { bucket, idOf } from '../workload/written-values.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import { storedRow } from '../world/stored-row.ts'
import type { WriteId } from './key-history.ts'

export interface Emptied {
  /** The restored writes and their keys. */
  readonly restored: readonly (readonly [by: Node, name: string, id: WriteId])[]
  readonly wrong: readonly string[]
}

const entriesMax = 1000
/** Expected if the value has expired or would replace a newer write. */
const refusals = ['bad_request', 'precondition_failed', 'too_many_siblings']
/** A restored value is acknowledged before all replicas have it. */
const arrivesMs = 5000

/**
 * Quarantines a key on every replica, as if its versions had been resurrected. Skips a key with more siblings than any
 * replica would restore, because `emptyQuarantine` would drop the last copies of the others.
 */
export async function quarantineKey(cluster: SimCluster, name: string): Promise<void> {
  const key = cluster.present[0]?.node?.data.checkKey(bucket, name)
  if (key === undefined) return
  const holders = cluster.nodes.flatMap(({ node }) => {
    const dots = storedRow(node?.store, key)?.versions.map(({ dot }) => dot) ?? []
    return node === null || dots.length === 0 ? [] : [{ node, dots }]
  })
  if (holders.every(({ node, dots }) => dots.length > node.config.limits.maxSiblings)) return
  const done = holders.map(({ node, dots }) => node.replica.ingest.quarantine(key, dots))
  await cluster.settle(Promise.all(done))
}

/** Restores each quarantined value once and drops the other entries. */
export async function emptyQuarantine(cluster: SimCluster): Promise<Emptied> {
  const restored = new Map<string, readonly [Node, string, WriteId]>()
  const wrong: string[] = []
  for (const { node } of cluster.nodes) {
    if (node === null) continue
    for (const { id, key } of await cluster.settle(node.quarantine.list(entriesMax))) {
      const version = (await cluster.settle(node.replica.quarantine.get(id)))?.version
      // The history of a consistent key or a document has no place for a restored value.
      const value = version?.acceptance || version?.lifetime ? null : (version?.value ?? null)
      const isWanted = value !== null && !restored.has(id)
      const failure = isWanted ? await restore(cluster, node, id) : null
      if (isWanted && failure === null) restored.set(id, [node, key, idOf(value)])
      else await cluster.settle(node.quarantine.drop(id))
      if (failure !== null && !refusals.includes(failure))
        wrong.push(`${node.id} does not restore ${id} of ${key}: ${failure}`)
    }
    const left = await cluster.settle(node.quarantine.list(1))
    if (left.length > 0) wrong.push(`the quarantine of ${node.id} does not become empty`)
  }
  await cluster.time.advance(arrivesMs)
  return { restored: [...restored.values()], wrong }
}

/** Returns the error code, or null on success. */
async function restore(
  cluster: SimCluster,
  { quarantine }: Node,
  id: string
): Promise<string | null> {
  try {
    await cluster.settle(quarantine.restore(id))
    return null
  } catch (thrown) {
    return AnnealError.from(thrown).code
  }
}
