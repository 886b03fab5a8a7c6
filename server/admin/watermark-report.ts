import { sortedByKey } from '../../core/order.ts'
import type { Standings } from '../../repair/standings.ts'
import type { ReplicaPair } from '../../repair/tombstones/replica-proofs.ts'
import type { WatermarkAges, WatermarkLag } from '../../repair/tombstones/watermark-lag.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { WatermarkReport } from '../api/repair-api.ts'
import type { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'
import { partitionsHeld } from './trees-report.ts'

export interface WatermarkSources {
  readonly trees: MerkleTrees
  readonly isReplica: (partition: number) => boolean
  readonly memberIds: readonly string[]
  readonly lag: WatermarkLag
  readonly watermarkAges: WatermarkAges
  readonly standings: Pick<Standings, 'partitionsBehind'>
  readonly ballotCatchUps: Pick<BallotCatchUps, 'report'>
}

/**
 * Summarizes what keeps the watermarks from rising. `watermarksSchema` describes the fields. The call also resets the
 * age of each watermark that does not lag.
 */
export function watermarkReport(sources: WatermarkSources): WatermarkReport {
  const { trees, isReplica, memberIds, lag, watermarkAges, standings, ballotCatchUps } = sources
  const partitions = partitionsHeld({ trees, isReplica })
  const pairs = new Map<string, { nodes: string[]; unproven: number; lagging: number }>()
  const entryOf = ({ a, b }: ReplicaPair) =>
    pairs.getOrInsertComputed(`${a},${b}`, () => ({ nodes: [a, b], unproven: 0, lagging: 0 }))
  let unproven = 0
  let lagging = 0
  let oldestSeconds = 0
  for (const partition of partitions) {
    const { pairsWithoutProof, laggingPairs } = lag.pairsIn(partition)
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
    awaitingBallots: ballotCatchUps.report?.unsettled ?? 0,
    oldestSeconds: lagging === 0 ? null : Math.round(oldestSeconds),
    pairs: sortedByKey(pairs).map(([, pair]) => pair),
    membersUnreported: lag.withoutReport(memberIds)
  }
}
