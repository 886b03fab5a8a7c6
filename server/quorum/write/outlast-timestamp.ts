import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { KeyWrite } from './key-write.ts'

/**
 * Waits until the clock has passed the timestamp of a write, if timestamps decide its conflicts. The client's next write may
 * go through a node that has not seen this one, and it wins only with a later reading of the clock.
 */
export async function outlastTimestamp(
  { clock, deadlines }: CoordinatorContext,
  { key, change }: KeyWrite,
  timeMs: number,
  deadlineMs: number
): Promise<void> {
  const setsRegister =
    change.kind === 'patch' &&
    change.group.patches.some(({ operations }) => operations.some(({ op }) => op === 'set'))
  if (modeOf(key) !== 'lww' && !setsRegister) return
  while (clock.now() === Math.floor(timeMs) && clock.monotonic() < deadlineMs)
    await new Promise<void>((resolve) => deadlines.deadline(resolve, 1))
}
