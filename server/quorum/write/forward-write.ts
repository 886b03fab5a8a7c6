import { noBytes } from '../../../core/bytes.ts'
import type { Write } from '../../../storage/versions/apply-write.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { healthyReplicas } from './coordinator-choice.ts'
import { Forwarding } from './forwarding.ts'
import type { Coordinate, KeyWrite, WriteResult } from './key-write.ts'

/**
 * Forwards a write so that it takes effect once, however many coordinators get it. A replica stamps the write first, and
 * every attempt then stores the same version (docs/decisions/0094-stamped-writes.md).
 *
 * A patch has no stamp, because its value depends on the row. Neither has a write for a sole replica or a fallback.
 */
export async function forwardWrite(
  context: CoordinatorContext,
  write: KeyWrite,
  coordinateHere: Coordinate
): Promise<WriteResult> {
  const { change } = write
  const deadlineMs = context.clock.monotonic() + write.timeoutMs
  const send = (step: KeyWrite, stamper: string | null = null) =>
    new Forwarding(context, step, { coordinateHere, deadlineMs, stamper }).run()
  const needsStamp = () =>
    change.group === undefined &&
    context.replicasOf(write.key).length > 1 &&
    healthyReplicas(context, write).length > 0
  if (!needsStamp()) return send(write)
  let stamped: WriteResult
  try {
    stamped = await send({ ...write, change: withoutValues(change), onlyStamp: true })
  } catch (thrown) {
    if (needsStamp()) throw thrown
    // The last replica has gone down meanwhile, so a fallback must coordinate.
    return send(write)
  }
  const { stamp, coordinator, headsOnly, contextTimeMs } = stamped
  const stored = await send({ ...write, change: { ...change, stamp } }, coordinator)
  return { ...stored, context: stamped.context, headsOnly, contextTimeMs }
}

function withoutValues(change: Write): Write {
  const empty = { value: change.value && noBytes, contentType: '', meta: [] }
  const siblings = (change.siblings ?? []).map((one) => ({ ...one, ...empty, value: noBytes }))
  return { ...change, ...empty, siblings }
}
