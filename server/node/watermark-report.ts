import type { Pair } from '../../repair/tombstones/pair-proofs.ts'
import type { WatermarkAges } from '../../repair/tombstones/watermark-ages.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { OpenedIngest } from './open-ingest.ts'
import type { NodeRepair } from './open-repair.ts'

export interface WatermarkSources {
  readonly repair: Pick<NodeRepair, 'trees'>
  readonly arriving: Pick<OpenedIngest, 'watermarks'> & { readonly watermarkAges: WatermarkAges }
  readonly cluster: Pick<ClusterState, 'ring'>
}

/** Two replicas that hold watermarks up. */
export interface HoldingPair {
  readonly nodes: readonly [string, string]
  /** Partitions in which they have no proof. */
  readonly unproven: number
  /** Partitions in which their proof is older than the reports. */
  readonly notUpToDate: number
}

export interface WatermarkReport {
  /** Partitions that this node replicates. */
  readonly partitions: number
  readonly unproven: number
  readonly heldUp: number
  /** Partitions in which this node's disk is older than the peers' watermarks. */
  readonly behind: number
  /** An upper bound of the longest holdup; null if there is none. */
  readonly oldestSeconds: number | null
  readonly pairs: readonly HoldingPair[]
  /** Members that have never reported. */
  readonly membersUnheard: readonly string[]
}

/** Summarizes what keeps the watermarks from rising. */
export function watermarkReport(sources: WatermarkSources): WatermarkReport {
  const { watermarks } = sources.arriving
  const { partitions } = sources.repair.trees
  const pairs = new Map<
    string,
    { nodes: [string, string]; unproven: number; notUpToDate: number }
  >()
  const entryOf = ({ a, b }: Pair) => {
    const name = JSON.stringify([a, b])
    const entry = pairs.get(name) ?? { nodes: [a, b], unproven: 0, notUpToDate: 0 }
    pairs.set(name, entry)
    return entry
  }
  let unproven = 0
  let heldUp = 0
  let oldestSeconds: number | null = null
  for (const partition of partitions) {
    const { pairsWithoutProof, pairsNotUpToDate } = watermarks.holdup(partition)
    if (pairsWithoutProof.length + pairsNotUpToDate.length === 0) {
      sources.arriving.watermarkAges.reset(partition)
      continue
    }
    heldUp++
    if (pairsWithoutProof.length > 0) unproven++
    oldestSeconds = Math.max(
      oldestSeconds ?? 0,
      sources.arriving.watermarkAges.heldUpSeconds(partition)
    )
    for (const pair of pairsWithoutProof) entryOf(pair).unproven++
    for (const pair of pairsNotUpToDate) entryOf(pair).notUpToDate++
  }
  return {
    partitions: partitions.length,
    unproven,
    heldUp,
    behind: watermarks.partitionsBehind,
    oldestSeconds: oldestSeconds === null ? null : Math.round(oldestSeconds),
    pairs: [...pairs.values()].sort((a, b) => (a.nodes.join() < b.nodes.join() ? -1 : 1)),
    membersUnheard: watermarks.withoutReport(sources.cluster.ring.memberIds)
  }
}
