import { AnnealError, type ErrorCode, withDetails } from '../../../core/errors.ts'

/** Marks an error with `stored: false`, which tells the client that a retry is safe. */
export function notStored(thrown: unknown): AnnealError {
  return withDetails(thrown, { stored: false })
}

/** Creates an error that says that nothing was written. */
export function writeRefusal(code: ErrorCode, message: string): AnnealError {
  return new AnnealError(code, message, { stored: false })
}

export function timedOutBeforeStart(timeoutMs: number): AnnealError {
  return writeRefusal(
    'timeout',
    `the timeout of ${timeoutMs} ms expired before the write started: nothing was written`
  )
}

/** Refuses a write that its client may have abandoned. Applied late, it could replace a newer one. */
export function startedTooLate(node: string): AnnealError {
  return writeRefusal(
    'overloaded',
    `node ${node} was overloaded or paused: nothing was written; retry in a second, or on another node`
  )
}

export function cannotCoordinate(node: string): AnnealError {
  return writeRefusal(
    'not_ready',
    `node ${node} cannot coordinate this write now: nothing was written; retry`
  )
}

/** Whether the error says that nothing was written. */
export function isRefusal(thrown: unknown): boolean {
  return thrown instanceof AnnealError && thrown.details['stored'] === false
}

export const unknownOutcome =
  'the write may or may not take effect; repeat it only if applying it twice does no harm'
