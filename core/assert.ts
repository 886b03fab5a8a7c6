import { AnnealError } from './errors.ts'

/**
 * Throws `internal` if an invariant is broken. Stays on in production, so that a node never persists an inconsistent
 * state.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AnnealError('internal', `assertion failed: ${message}`)
}
