/** Bounds the values that rounds hold. A command of a few bytes can load or create a value of a mebibyte. */
import { smallMessageBytesMax } from '../../core/limits.ts'
import { outOfMemory } from '../process/request-memory.ts'
import type { Round } from './round-state.ts'

export function hasRoom({ memory }: Round, bytes: number): boolean {
  return bytes <= Math.max(smallMessageBytesMax, memory.amount)
}

/** Waits until the round has room for a value of this size, and gives up shortly before its last command would time out. Errors: `overloaded`. */
export async function makeRoom({ context, commands, memory }: Round, bytes: number): Promise<void> {
  const leftMs = Math.max(...commands.map((one) => one.deadlineMs)) - context.clock.monotonic()
  if (!(await memory.reserve(bytes - memory.amount, Math.ceil(0.9 * leftMs))))
    throw outOfMemory(bytes)
}
