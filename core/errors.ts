import type { Log } from './ports.ts'

/** All error codes with their HTTP status. A test checks them against docs/reference/errors.md. */
export const errorStatus = {
  bad_key: 400,
  bad_context: 400,
  bad_parameter: 400,
  bad_body: 400,
  bad_request: 400,
  idempotency_unsupported: 400,
  unauthenticated: 401,
  forbidden: 403,
  not_found: 404,
  no_such_route: 404,
  method_not_allowed: 405,
  request_timeout: 408,
  wrong_type: 409,
  too_many_siblings: 409,
  conflict: 409,
  cluster_exists: 409,
  impossible_change: 409,
  plan_changed: 409,
  plan_has_warnings: 409,
  token_exists: 409,
  bucket_not_empty: 409,
  idempotency_key_expired: 409,
  cursor_expired: 410,
  precondition_failed: 412,
  value_too_large: 413,
  range_not_satisfiable: 416,
  expectation_failed: 417,
  idempotency_key_reused: 422,
  backup_failed: 424,
  rate_limited: 429,
  headers_too_large: 431,
  internal: 500,
  overloaded: 503,
  quorum_unavailable: 503,
  stale: 503,
  bucket_dropped: 503,
  not_ready: 503,
  timeout: 504,
  disk_full: 507,
  quota_exceeded: 507
} as const

export type ErrorCode = keyof typeof errorStatus
export const errorCodes = Object.keys(errorStatus) as readonly ErrorCode[]

/** Machine-readable fields that accompany the message. */
export type ErrorDetails = Readonly<Record<string, string | number | boolean | readonly string[]>>

/** An operating error, with a message for the user or operator. */
export class AnnealError extends Error {
  readonly code: ErrorCode
  readonly details: ErrorDetails

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.name = 'AnnealError'
    this.code = code
    this.details = details
  }

  get status(): number {
    return errorStatus[this.code]
  }

  /** Wraps any other error as `internal`. */
  static from(thrown: unknown): AnnealError {
    if (thrown instanceof AnnealError) return thrown

    return new AnnealError('internal', messageOf(thrown), {}, thrown)
  }
}

/** Why a peer has refused a request. `epoch` means that it has another ring. */
export type FailureCode = ErrorCode | 'epoch'

/**
 * A call to a peer has failed. Either the peer has refused it, or the call was `lost` or has reached its `deadline`. In those
 * two cases the peer may have executed it.
 */
export class CallError extends Error {
  readonly code: FailureCode | 'lost' | 'deadline'
  /** The details of the peer's error as JSON, or empty. */
  readonly details: string

  constructor(code: CallError['code'], message: string, details = '') {
    super(message)
    this.name = 'CallError'
    this.code = code
    this.details = details
  }
}

/** Reads the code of a peer's failure. An unknown one counts as `internal`. */
export function parseFailureCode(text: string): FailureCode {
  return text === 'epoch' ? text : (errorCodes.find((code) => code === text) ?? 'internal')
}

/** Returns the error with further details. */
export function withDetails(thrown: unknown, more: ErrorDetails): AnnealError {
  const { code, message, details, cause } = AnnealError.from(thrown)
  return new AnnealError(code, message, { ...details, ...more }, cause)
}

export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown)
}

/** Returns the code of an error, such as `ENOENT`. It is empty if the error has none. */
export function codeOf(thrown: unknown): string {
  return thrown instanceof Error && 'code' in thrown ? String(thrown.code) : ''
}

/** Rethrows the failure to create a file or a directory, unless it exists already. */
export function unlessPresent(thrown: unknown): void {
  if (codeOf(thrown) !== 'EEXIST') throw thrown
}

const decodeErrorCharactersMax = 500

/**
 * Invalid bytes: a truncated frame, a damaged row, a forged context. The message is truncated because it may quote the
 * input.
 */
export class DecodeError extends Error {
  constructor(message: string) {
    super(message.slice(0, decodeErrorCharactersMax).toWellFormed())
    this.name = 'DecodeError'
  }
}

/** Throws a DecodeError that names the violation, unless the rule holds for the input that is being decoded. */
export function checkInput(holds: boolean, violation: string): asserts holds {
  if (!holds) throw new DecodeError(violation)
}

/** Runs a decoder, and returns null if it finds its input invalid. */
export function tryDecode<T>(decode: () => T): T | null {
  try {
    return decode()
  } catch (thrown) {
    if (thrown instanceof DecodeError) return null
    throw thrown
  }
}

/** The error for a query parameter or a header that has an unusable value. */
export function badParameter(parameter: string, message: string): AnnealError {
  return new AnnealError('bad_parameter', message, { parameter })
}

export function badBody(message: string, details?: ErrorDetails): AnnealError {
  return new AnnealError('bad_body', message, details)
}

export function notReady(message: string, details?: ErrorDetails): AnnealError {
  return new AnnealError('not_ready', message, details)
}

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
