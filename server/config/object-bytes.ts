import { largestValuesPerObject, mebi, objectBytesMax } from '../../core/limits.ts'
import { memoryBudget } from './memory-budget.ts'
import type { Config } from './schema.ts'

/** A value in flight exists several times: as a body, an object, a message and a row. */
export const copiesInFlight = 4
/** The size limit of a key does not follow the budget, because all replicas must agree on it. */
const objectBytesDefault = 16 * mebi

/** The bytes of values that the requests of clients may hold together. */
export function inFlightBytesOf({ limits, storage }: Pick<Config, 'limits' | 'storage'>): number {
  return limits.maxInFlightBytes ?? Math.floor(memoryBudget(storage).requestBytes / copiesInFlight)
}

/** The most bytes that the siblings of one key may have together. A key always has room for a few of the largest values. */
export function objectBytesOf({
  maxValueBytes,
  maxInFlightBytes
}: Pick<Config['limits'], 'maxValueBytes' | 'maxInFlightBytes'>): number {
  const wanted = maxInFlightBytes === null ? objectBytesDefault : Math.floor(maxInFlightBytes / 2)
  return Math.max(largestValuesPerObject * maxValueBytes, Math.min(objectBytesMax, wanted))
}
