import assert from 'node:assert/strict'
import { OperatedCluster } from '../membership/operated-cluster.ts'

export const rows = 600
/** One node receives all rows in about a minute. */
const usualRate = 'repair.maxBytesPerSecond=400000'
/** The estimates are whole seconds, and the confirming steps at the end take about this long. */
const slackSeconds = 3

export function writeRow(cluster: OperatedCluster, index: number, bytes: number) {
  const request = { value: Buffer.alloc(bytes), contentType: 'a/b', meta: [] }
  return cluster.node('n1').data.put('b', `row-${index}`, request)
}

/** Starts a cluster with `rows` rows, in which repair is slow. The usual rows take many messages to ship. */
export async function startWithRows({
  rowBytes = 32_000,
  ...options
}: Parameters<typeof OperatedCluster.start>[0] & { rowBytes?: number } = {}) {
  const cluster = await OperatedCluster.start({ keys: 0, settings: [usualRate], ...options })
  for (let i = 0; i < rows; i++) await cluster.sim.settle(writeRow(cluster, i, rowBytes))
  await cluster.sim.time.advance(15_000)
  return cluster
}

/**
 * Asks for estimates every second until `estimates` resolves with null. Asserts that they were within a factor of two of
 * the time that was left, except in the first share `skipped` of the time.
 */
export async function assertEstimates(
  { sim }: OperatedCluster,
  estimates: () => Promise<readonly (number | null)[] | null>,
  skipped = 0.2
): Promise<void> {
  const seen: { atMs: number; eta: number | null }[] = []
  const startedMs = sim.time.nowMs
  for (let etas = await estimates(); etas !== null; etas = await estimates()) {
    for (const eta of etas) seen.push({ atMs: sim.time.nowMs, eta })
    await sim.time.advance(1000)
  }
  const endMs = sim.time.nowMs
  assert.ok(endMs - startedMs > 10_000, 'the work takes long enough to be estimated')
  const wrong = seen
    .filter(({ atMs }) => atMs >= startedMs + skipped * (endMs - startedMs))
    .map(({ atMs, eta }) => ({ eta, truth: (endMs - atMs) / 1000 }))
    .filter(
      ({ eta, truth }) =>
        (eta ?? 0) > 2 * truth + slackSeconds || (eta ?? 0) < truth / 2 - slackSeconds
    )
  assert.deepEqual(wrong, [])
}
