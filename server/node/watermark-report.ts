import { getOrCreate } from '../../core/maps.ts'
import { sortedByKey } from '../../core/order.ts'
import type { ReplicaPair } from '../../repair/tombstones/pair-proofs.ts'
import { partitionsHeld } from '../../storage/merkle/trees-report.ts'
import type { Node } from './node.ts'

export type WatermarkSources = Pick<Node, 'repair' | 'replica' | 'cluster' | 'trees' | 'isReplica'>
export type WatermarkReport = ReturnType<typeof watermarkReport>

/** Summarizes what keeps the watermarks from rising. `watermarksSchema` describes the fields. */
export function watermarkReport(node: WatermarkSources) {
  const { repair, replica, cluster } = node
  const { watermarks, standings, watermarkAges } = replica
  const partitions = partitionsHeld(node)
  const pairs = new Map<string, { nodes: string[]; unproven: number; lagging: number }>()
  const entryOf = ({ a, b }: ReplicaPair) =>
    getOrCreate(pairs, `${a},${b}`, () => ({ nodes: [a, b], unproven: 0, lagging: 0 }))
  let unproven = 0
  let lagging = 0
  let oldestSeconds = 0
  for (const partition of partitions) {
    const { pairsWithoutProof, laggingPairs } = watermarks.lag.pairsIn(partition)
    if (pairsWithoutProof.length + laggingPairs.length === 0) {
      watermarkAges.reset(partition)
      continue
    }
    lagging++
    if (pairsWithoutProof.length > 0) unproven++
    oldestSeconds = Math.max(oldestSeconds, watermarkAges.lagSeconds(partition))
    for (const pair of pairsWithoutProof) entryOf(pair).unproven++
    for (const pair of laggingPairs) entryOf(pair).lagging++
  }
  return {
    partitions: partitions.length,
    unproven,
    lagging,
    behind: standings.partitionsBehind,
    awaitingBallots: repair.ballots.catchUps.report?.unsettled ?? 0,
    oldestSeconds: lagging === 0 ? null : Math.round(oldestSeconds),
    pairs: sortedByKey(pairs).map(([, pair]) => pair),
    membersUnreported: watermarks.lag.withoutReport(cluster.ring.memberIds)
  }
}
