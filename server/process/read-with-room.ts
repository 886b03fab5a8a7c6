import type { Hold } from './fair-share.ts'

interface RoomyRead<Answer> {
  /** Reserves `bytes` more in the hold, and resolves with whether the read may go on. */
  readonly reserve: (bytes: number) => Promise<boolean>
  /** Asks for the value, if it has at most this size. */
  readonly read: (reservedBytes: number) => Answer | Promise<Answer>
  /** Returns the size that an answer names in the place of its value, or 0. */
  readonly withheldBytesOf: (answer: Answer) => number
}

/** A repeated read reserves this multiple of the value's size. Otherwise it would never catch up with a value that keeps growing. */
const growthMargin = 1.25

/**
 * Fetches a value of `bytes` that a node has withheld: it reserves the memory and asks again, for as long as the value outgrows the
 * reservation. Returns null if there is no room.
 */
export async function readWithRoom<Answer>(
  hold: Hold,
  bytes: number,
  { reserve, read, withheldBytesOf }: RoomyRead<Answer>
): Promise<Answer | null> {
  for (let reservedBytes = bytes; await reserve(reservedBytes - hold.amount);) {
    const answer = await read(reservedBytes)
    const grownBytes = withheldBytesOf(answer)
    if (grownBytes <= reservedBytes) return answer
    reservedBytes = Math.ceil(grownBytes * growthMargin)
  }
  return null
}
