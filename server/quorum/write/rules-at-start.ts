import { mark } from '../../../core/coverage-marks.ts'
import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import type { WriteRules } from '../../../storage/versions/apply-write.ts'
import { objectBytesOf } from '../../config/object-bytes.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { KeyWrite } from './key-write.ts'
import { startedTooLate } from './write-errors.ts'

/** Returns the timestamp and the limits for a new version. Errors: `overloaded` if the client may have given up. */
export function rulesAtStart(
  context: CoordinatorContext,
  { key, notAfterMs, wantedMs }: KeyWrite
): Required<WriteRules> {
  const { peers, selfId, config, clock, contextEntriesMax } = context
  const rules: Required<WriteRules> = {
    mode: modeOf(key),
    siblingsMax: config.limits.maxSiblings,
    contextEntriesMax,
    objectBytesMax: objectBytesOf(config.limits),
    nowMs: clock.now(),
    expiryMs: () => clock.agreedMs(),
    isProven: (dot) => context.watermarks.atOrBelow(context.partitionOf(key), dot)
  }
  // Check after taking the timestamp: a later pause cannot make the write look newer than it is.
  const isLate = notAfterMs !== null && clock.monotonic() > notAfterMs
  if (isLate || peers.wasPausedSince(wantedMs)) {
    mark('a write is not started after a pause')
    throw startedTooLate(selfId)
  }
  return rules
}
