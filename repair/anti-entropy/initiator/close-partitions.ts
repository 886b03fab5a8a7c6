import { noBytes } from '../../../core/bytes.ts'
import { decodeRanges, encodeDotLists, encodeRanges } from '../columns.ts'
import type { SessionContext } from './session-context.ts'

const quarantinedPerRequest = 1000
const voided = 'a row was found corrupt, or an old version arrived, during the session'

/**
 * Records the proofs of the equal partitions, and reports quarantined versions to the peer.
 *
 * Each side syncs its rows before it sends its message, and records the proof only when it knows that both have synced.
 * The peer's proof therefore stays true even if its response is lost.
 */
export async function closePartitions(context: SessionContext): Promise<void> {
  const { replica, worker } = context
  const { peer, table, catchesUp: isOneWay = false } = context.spec
  const candidates = context.inPhase('equal').map(({ partition }) => partition)
  if (candidates.length === 0 && context.quarantined.length === 0) return
  const equal = await worker.run(() =>
    replica.prepareProof({ peer, partitions: candidates, table, isOneWay })
  )
  for (const partition of new Set(candidates).difference(new Set(equal))) {
    context.progressOf(partition).end('later', voided)
  }
  await worker.run(() => replica.sync())

  const quarantined = context.quarantined.splice(0, quarantinedPerRequest)
  const value = {
    table: Buffer.from(table, 'hex'),
    equalRanges: encodeRanges(equal),
    finishedRanges: encodeRanges(context.inPhase('over').map(({ partition }) => partition)),
    quarantined: encodeDotLists(quarantined.map(({ dots }) => dots))
  }
  const keys = quarantined.map(({ key }) => ({ key, object: noBytes }))
  const response = await context.request({ case: 'close', value }, [], keys)
  if (response === null) return context.restart(equal)

  const proven = new Set(decodeRanges(response.value.provenRanges))
  const partitions = equal.filter((partition) => proven.has(partition))
  const note = { peer, partitions, table, isOneWay, watermarks: context.facts.watermarks }
  const recorded = new Set(
    partitions.length === 0 ? [] : await worker.run(() => replica.noteProof(note))
  )
  for (const partition of equal) {
    const progress = context.progressOf(partition)
    if (recorded.has(partition)) progress.end(isOneWay ? 'caughtUp' : 'equal')
    else
      progress.end('later', proven.has(partition) ? voided : 'the peer could not record the proof')
  }
}
