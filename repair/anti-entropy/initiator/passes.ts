import { sum } from '../../../core/sum.ts'
import { partitionOfLeaf } from '../tree-nodes.ts'
import { closePartitions } from './close-partitions.ts'
import { LeafRepair } from './leaf-repair.ts'
import { openPartitions } from './open-partitions.ts'
import type { PartitionProgress } from './partition-progress.ts'
import { streamRows } from './row-stream.ts'
import type { SessionContext } from './session-context.ts'

/** The most leaves or rows in a short pass. This many take about a second. */
const shortPassMax = 1000

/**
 * Runs the initiator's side of a session. Each pass goes from the roots to the rows for all unfinished partitions at
 * once. test/repair/anti-entropy/testdata shows the messages.
 */
export async function runPasses(context: SessionContext): Promise<void> {
  await context.worker.resume()
  await recomputeTrees(context)
  let deferred: readonly number[] = []
  for (;;) {
    for (const progress of context.inPhase('again'))
      if (!progress.hasAttemptsLeft) progress.giveUp()
    const due = context.inPhase('waiting', 'again')
    if (due.length === 0 && deferred.length === 0) break
    deferred = await runPass(context, due, deferred)
  }
  // The responder has already released the proven partitions.
  const isProven = context.partitions.values().every(({ outcome }) => outcome.verdict === 'equal')
  if (!isProven || context.spec.dryRun) await context.request({ case: 'end', value: true })
}

async function recomputeTrees(context: SessionContext): Promise<void> {
  for (const partition of context.spec.recompute ?? []) {
    if (!context.partitions.has(partition)) continue
    const [, response] = await Promise.all([
      context.worker.run(() => context.replica.verify([partition])),
      context.request({ case: 'verify', value: partition })
    ])
    if (response !== null) context.recomputed.push(partition)
  }
}

/**
 * Runs one pass. `backlog` holds the leaves that the previous pass deferred. Resolves with the leaves that this pass
 * defers.
 */
async function runPass(
  context: SessionContext,
  due: readonly PartitionProgress[],
  backlog: readonly number[]
): Promise<readonly number[]> {
  const { dryRun = false } = context.spec
  const partitions = due.map(({ partition }) => partition)
  const { leaves, pulled, pushed } = await openPartitions(context, partitions)

  // Equal partitions do not wait for a long pass. Other peers may need them, and the session may fail.
  const work = leaves.length + sum(due.map(({ rowsToStream }) => rowsToStream))
  const isLong = work > shortPassMax || backlog.length > 0 || due.some((each) => each.deferrals > 0)
  if (isLong && !dryRun) await closePartitions(context)

  // Reopened partitions come first, because they are closest to their proof.
  const deferred = await new LeafRepair(context).run([...leaves, ...backlog])
  await streamRows(context, pulled, pushed)
  const unfinished = new Set(deferred.map(partitionOfLeaf))
  for (const progress of context.inPhase('comparing')) {
    if (!unfinished.has(progress.partition)) progress.endPass(dryRun)
  }
  if (dryRun) for (const progress of context.inPhase('equal')) progress.end('equal')

  // Proofs can wait for the last pass. Quarantined versions cannot, because the peer would ship them again.
  if (!context.inPhase('again').some((each) => each.hasAttemptsLeft)) await closePartitions(context)
  while (context.quarantined.length > 0) await closePartitions(context)
  return deferred
}
