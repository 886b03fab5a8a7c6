import { AnnealError } from '../../../core/errors.ts'
import {
  type ConflictMode,
  contextOf,
  latestTimeOf,
  type Versions
} from '../../../storage/versions/version.ts'
import { descends, missingFrom } from '../../../storage/versions/version-vector.ts'
import type { ClientContext } from '../signed-context.ts'
import type { QuorumRead } from './quorum-read.ts'
import type { ResurrectionFilter } from './resurrection-filter.ts'

/**
 * Completes a read that must return at least what its client has seen. It asks one replica after another until the merge,
 * without resurrected versions, covers the client's context. `merged` is the merge of the first quorum.
 *
 * Errors: `stale`, and those of `QuorumRead.awaitQuorum` and `ResurrectionFilter.filter`.
 */
export async function mergeAtLeast(
  seen: ClientContext,
  merged: Versions,
  read: QuorumRead,
  resurrections: ResurrectionFilter
): Promise<Versions> {
  const { mode } = read.tally
  let versions = merged
  for (;;) {
    if (isAtLeast(versions, seen, mode)) versions = await resurrections.filter(versions)
    if (isAtLeast(versions, seen, mode)) return versions
    if (!read.widen()) break
    resurrections.forgetConclusions()
    versions = await read.awaitQuorum()
  }
  // All replicas have answered. The versions that the client saw may have been deleted and collected.
  const missing = missingFrom(contextOf(versions), seen.context)
  if (await resurrections.areDeleted(missing)) return resurrections.filter(versions)
  const message =
    'no reachable replica is as new as the given Causal-Context: retry, or read without it'
  throw new AnnealError('stale', message)
}

/** In an `lww` bucket the timestamp decides too, because no context records the writes that lost. */
function isAtLeast(versions: Versions, { context, timeMs }: ClientContext, mode: ConflictMode) {
  if (descends(contextOf(versions), context)) return true
  return mode === 'lww' && latestTimeOf(versions) >= timeMs
}
