import { AnnealError } from './errors.ts'
import type { Log } from './ports.ts'

/**
 * Logs an error that its caller survives, if it is a failed assertion or another mistake of the program. The failures of
 * peers and of quorums are expected, and are not logged.
 */
export function logIfBug(log: Log, thrown: unknown): void {
  const isBug =
    thrown instanceof AnnealError
      ? thrown.code === 'internal'
      : thrown instanceof TypeError || thrown instanceof RangeError
  if (isBug) log.error({ error: thrown }, 'a part of a request has failed unexpectedly')
}
