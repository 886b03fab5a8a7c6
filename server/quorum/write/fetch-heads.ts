import { mark } from '../../../core/coverage-marks.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { typeOf } from '../../../storage/rows/stored-bucket.ts'
import { staleContext } from '../../../storage/versions/apply-write.ts'
import { contextOf, type Versions } from '../../../storage/versions/version.ts'
import { addVector, covers, descends } from '../../../storage/versions/version-vector.ts'
import { type Write, type WriteContext, withoutStamp } from '../../../storage/versions/write.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { mayHaveHints } from '../read/hint-holders.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import type { KeyWrite } from './key-write.ts'
import { notStored } from './write-errors.ts'

/**
 * Fetches the versions that a shortened context names, or their successors, from another replica into this node's row.
 * Returns the write's change with the context that those versions supply.
 *
 * Errors: those of a read; `stale` if no reachable replica knows the heads.
 */
export async function fetchHeads(
  context: CoordinatorContext,
  reads: ReadCoordinator,
  write: KeyWrite
): Promise<Write> {
  mark('a coordinator fetches the heads of a context')
  const { key, terms, request } = write
  const change = withoutStamp(write.change)
  // A later timestamp would satisfy a read in an `lww` bucket, but it does not tell what the heads superseded.
  const atLeast = { context: change.context, headsOnly: true, timeMs: Infinity }
  try {
    const { versions } = await reads.read(key, { r: 'one', sloppy: terms.sloppy, atLeast }, request)
    if (mayOutliveHeads(context, key, change, versions)) throw staleContext()
    const received = versions.length === 0 ? null : await context.local.receive(key, versions, null)
    if (received?.kind === 'refused') throw staleContext()
    // The row may still not know a head: it drops a tombstone that it has collected, and with `lww` a loser.
    const seen = new Map(change.context)
    for (const { causalContext } of versions) addVector(seen, causalContext)
    return { ...change, context: seen, contextExtent: 'fetched heads' }
  } catch (thrown) {
    throw AnnealError.from(thrown).code === 'stale' ? staleContext() : notStored(thrown)
  }
}

/**
 * Whether a value that the heads of a context superseded may still exist. Heads that no replica knows were either collected
 * or lost with a disk, and then any older value may be one that the client has replaced.
 */
function mayOutliveHeads(
  context: CoordinatorContext,
  key: ObjectKey,
  change: WriteContext,
  found: Versions
): boolean {
  if (typeOf(key) !== 'siblings' || descends(contextOf(found), change.context)) return false
  const hasOlderValue = found.some(
    ({ tombstone, timeMs, dot }) =>
      !tombstone && timeMs < change.contextTimeMs && !covers(change.context, dot)
  )
  return hasOlderValue || mayHaveHints(context, context.partitionOf(key), 'siblings')
}
