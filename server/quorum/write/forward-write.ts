import { assert } from '../../../core/assert.ts'
import { noBytes } from '../../../core/bytes.ts'
import { type PlainWrite, type Write, withoutStamp } from '../../../storage/versions/write.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { healthyReplicas } from './coordinator-choice.ts'
import { Forwarding } from './forwarding.ts'
import type { Coordinate, KeyWrite, WitnessChoice, WriteResult } from './key-write.ts'
import { depositStamp, forwardOnce } from './stamp-witness.ts'

/**
 * Forwards a write so that it takes effect once, however many coordinators get it. A replica stamps the write first, and
 * every attempt then stores the same version (docs/decisions/0094-stamped-writes.md).
 *
 * A patch has no stamp, because its value depends on the row. Neither has a write for a sole replica or a fallback.
 */
export async function forwardWrite(
  context: CoordinatorContext,
  given: KeyWrite,
  coordinateHere: Coordinate
): Promise<WriteResult> {
  let write = given
  const deadlineMs = context.clock.monotonic() + write.timeoutMs
  const needsStamp = () =>
    write.change.kind !== 'patch' &&
    context.replicasOf(write.key).length > 1 &&
    healthyReplicas(context, write).length > 0
  const { result, suspect } = needsStamp() ? await forwardOnce(context, write, deadlineMs) : {}
  if (result !== undefined && result.stamp === undefined) return result

  // The single message was not possible, or has not finished the write. This node now takes both steps itself.
  write = { ...write, readQuorum: undefined }
  if (result === undefined && write.readHere) write = { ...write, change: await write.readHere() }
  const send = (step: KeyWrite, stamper: string | null = null) =>
    new Forwarding(context, step, { coordinateHere, deadlineMs, stamper, suspect }).run()
  let stamped = result
  try {
    if (needsStamp()) stamped ??= await send(stampingOf(write))
  } catch (thrown) {
    // If the last replica has gone down meanwhile, a fallback must coordinate.
    if (needsStamp()) throw thrown
  }
  return stamped === undefined ? send(write) : storeStamped(write, stamped, send)
}

/** Takes both steps of a forwarded write on its coordinator. The result is only the stamp if the witness does not have it. */
export async function stampAndStore(
  context: CoordinatorContext,
  write: KeyWrite,
  witness: WitnessChoice,
  coordinateHere: Coordinate
): Promise<WriteResult> {
  const stamped = await coordinateHere(stampingOf(write))
  if (!(await depositStamp(context, witness, write, stamped))) return stamped
  const timeoutMs = Math.ceil(write.wantedMs + write.timeoutMs - context.clock.monotonic())
  return storeStamped({ ...write, timeoutMs }, stamped, coordinateHere)
}

/** The client gets the causal context from the stamp, because only the stamper knows what the write has superseded. */
async function storeStamped(
  write: KeyWrite,
  { stamp, coordinator, context, headsOnly, contextTimeMs }: WriteResult,
  store: (write: KeyWrite, stamper: string) => Promise<WriteResult>
): Promise<WriteResult> {
  assert(stamp !== undefined, 'the step that asks for a stamp returns one')
  const change: Write = { kind: 'stamped', stamp, write: plainWriteOf(write) }
  const stored = await store({ ...write, change }, coordinator)
  return { ...stored, context, headsOnly, contextTimeMs }
}

/** Returns the step that asks for a stamp. It carries no values. */
function stampingOf(write: KeyWrite): KeyWrite {
  const change = plainWriteOf(write)
  if (change.kind === 'delete') return { ...write, change, onlyStamp: true }
  const empty = { value: noBytes, contentType: '', meta: [] }
  const siblings = change.siblings.map(({ expiresAtMs }) => ({ ...empty, expiresAtMs }))
  return { ...write, change: { ...change, ...empty, siblings }, onlyStamp: true }
}

function plainWriteOf({ change }: KeyWrite): PlainWrite {
  const write = withoutStamp(change)
  assert(write.kind !== 'patch', 'a patch is never stamped')
  return write
}
