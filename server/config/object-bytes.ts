import { largestValuesPerObject, objectBytesMax } from '../../core/limits.ts'

/**
 * The limit on the total size of a key's siblings. It keeps a response with all of them, in base64, below
 * `maxInFlightBytes`, but always allows a few values of the largest size.
 */
export function objectBytesOf(limits: {
  readonly maxValueBytes: number
  readonly maxInFlightBytes: number
}): number {
  const needed = largestValuesPerObject * limits.maxValueBytes
  return Math.max(needed, Math.min(objectBytesMax, Math.floor(limits.maxInFlightBytes / 2)))
}
