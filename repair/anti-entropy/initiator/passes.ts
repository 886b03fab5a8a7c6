import { assert } from '../../../core/assert.ts'
import { noBytes } from '../../../core/bytes.ts'
import { sumOf } from '../../../core/lists.ts'
import { decodeRanges, encodeDotLists, encodeRanges } from '../column-codec.ts'
import { exceptUnsettled } from '../session-replica.ts'
import { partitionOfLeaf } from '../tree-nodes.ts'
import { openPartitions } from './compare-trees.ts'
import { LeafRepair } from './leaf-repair.ts'
import type { PartitionProgress } from './partition-progress.ts'
import { streamRows } from './row-stream.ts'
import type { SessionContext } from './session-context.ts'

const quarantinedPerRequest = 1000
const voided = 'a row was found corrupt, or an old version arrived, during the session'

/** The most leaves or rows in a short pass. This many take about a second. */
const shortPassMax = 1000

/**
 * Runs the initiator's side of a session. Each pass goes from the roots to the rows for all unfinished partitions at
 * once. test/repair/anti-entropy/testdata shows the messages.
 */
export async function runPasses(context: SessionContext): Promise<void> {
  await context.worker.resume()
  for (const partition of context.spec.recompute ?? []) {
    if (!context.partitions.has(partition)) continue
    const [, response] = await Promise.all([
      context.worker.run(() => context.replica.verify(partition)),
      context.request({ case: 'verify', value: partition })
    ])
    if (response !== null) context.recomputed.push(partition)
  }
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
  const { leaves, streams } = await openPartitions(context, partitions)

  // Equal partitions do not wait for a long pass. Other peers may need them, and the session may fail.
  const work = leaves.length + sumOf(due, ({ rowsToStream }) => rowsToStream)
  const isLong = work > shortPassMax || backlog.length > 0 || due.some((each) => each.deferrals > 0)
  if (isLong && !dryRun) await closePartitions(context)

  // Reopened partitions come first, because they are closest to their proof.
  const deferred = await new LeafRepair(context).run([...leaves, ...backlog])
  await streamRows(context, streams)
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

/**
 * Records the proofs of the equal partitions, and reports quarantined versions to the peer.
 *
 * Each side syncs its rows before it sends its message, and records the proof only when it knows that both have synced.
 * The peer's proof therefore stays true even if its response is lost.
 */
async function closePartitions(context: SessionContext): Promise<void> {
  const { replica, worker } = context
  const { peer, table, catchesUp: isOneWay = false } = context.spec
  const candidates = context.inPhase('equal').map(({ partition }) => partition)
  if (candidates.length === 0 && context.quarantined.length === 0) return
  for (const partition of candidates) {
    assert(!context.spec.dryRun, 'a dry run proves nothing')
    assert(
      context.progressOf(partition).obstacle === '',
      'a partition with an obstacle is not proven'
    )
  }
  const unsettled = new Set(replica.unsettled(candidates))
  const proof = { peer, partitions: candidates, table, isOneWay }
  const equal = await worker.run(() =>
    exceptUnsettled(proof, unsettled, (one) => replica.facts.prepareProof(one))
  )
  for (const partition of new Set(candidates).difference(new Set(equal))) {
    context.progressOf(partition).end('later', voided)
  }
  await worker.run(() => replica.sync())

  const quarantined = context.quarantined.splice(0, quarantinedPerRequest)
  const value = {
    table: Buffer.from(table, 'hex'),
    equalRanges: encodeRanges(equal),
    unsettledRanges: encodeRanges([...unsettled]),
    finishedRanges: encodeRanges(context.inPhase('over').map(({ partition }) => partition)),
    quarantined: encodeDotLists(quarantined.map(({ dots }) => dots))
  }
  const keys = quarantined.map(({ key }) => ({ key, object: noBytes }))
  const response = await context.request({ case: 'close', value }, [], keys)
  if (response === null) return context.restart(equal)

  const proven = new Set(decodeRanges(response.value.provenRanges))
  const partitions = equal.filter((partition) => proven.has(partition))
  const note = { peer, partitions, table, isOneWay, watermarks: context.facts.watermarks }
  for (const partition of decodeRanges(response.value.unsettledRanges)) unsettled.add(partition)
  const record = () => exceptUnsettled(note, unsettled, (one) => replica.facts.noteProof(one))
  const recorded = new Set(partitions.length === 0 ? [] : await worker.run(record))
  for (const partition of equal) {
    const progress = context.progressOf(partition)
    if (recorded.has(partition)) progress.end(isOneWay ? 'caughtUp' : 'equal')
    else
      progress.end('later', proven.has(partition) ? voided : 'the peer could not record the proof')
  }
}
