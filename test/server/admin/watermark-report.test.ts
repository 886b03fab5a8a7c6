import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makePair } from '../../../repair/tombstones/replica-proofs.ts'
import { WatermarkAges } from '../../../repair/tombstones/watermark-lag.ts'
import { type WatermarkSources, watermarkReport } from '../../../server/admin/watermark-report.ts'

/** A node whose pair n1, n2 has never proven partition 0, while n1, n3 lags behind in 0 and 1. */
function laggingSources(clockMs: () => number, isHeldUp: () => boolean): WatermarkSources {
  const clock = { now: clockMs, monotonic: clockMs }
  const nothing = { pairsWithoutProof: [], laggingPairs: [] }
  const lagging = [makePair('n3', 'n1')]
  return {
    trees: { partitions: 8, keysIn: () => 0 },
    isReplica: (partition: number) => [0, 1, 5].includes(partition),
    ballotCatchUps: { report: null },
    memberIds: ['n1', 'n2', 'n3'],
    watermarkAges: new WatermarkAges(clock),
    standings: { partitionsBehind: 1 },
    lag: {
      withoutReport: () => ['n3'],
      pairsIn: (partition: number) => {
        if (partition === 5 || !isHeldUp()) return { partition, ...nothing }
        const pairsWithoutProof = partition === 0 ? [makePair('n1', 'n2')] : []
        return { partition, pairsWithoutProof, laggingPairs: lagging }
      }
    }
  } as unknown as WatermarkSources
}

test('the pairs that hold watermarks up are named, each with its partitions', () => {
  const { pairs, membersUnreported, ...counts } = watermarkReport(
    laggingSources(
      () => 0,
      () => true
    )
  )
  assert.deepEqual(pairs, [
    { nodes: ['n1', 'n2'], unproven: 1, lagging: 0 },
    { nodes: ['n1', 'n3'], unproven: 0, lagging: 2 }
  ])
  assert.deepEqual(membersUnreported, ['n3'])
  assert.deepEqual(counts, {
    partitions: 3,
    unproven: 1,
    lagging: 2,
    behind: 1,
    awaitingBallots: 0,
    oldestSeconds: 0
  })
})

test('the age counts from when the watermark last rose, or was last seen free', () => {
  let nowMs = 0
  let isHeldUp = false
  const sources = laggingSources(
    () => nowMs,
    () => isHeldUp
  )
  nowMs = 100_000
  assert.equal(watermarkReport(sources).oldestSeconds, null, 'nothing is held up')
  isHeldUp = true
  nowMs = 107_000
  assert.equal(watermarkReport(sources).oldestSeconds, 7)
  sources.watermarkAges.reset(0)
  nowMs = 110_000
  assert.equal(watermarkReport(sources).oldestSeconds, 10, 'partition 1 has not risen')
  sources.watermarkAges.reset(1)
  assert.equal(watermarkReport(sources).oldestSeconds, 3)
})
