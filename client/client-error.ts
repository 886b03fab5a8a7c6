import type { ServerErrorCode } from './gen/admin-types.ts'
import type { BatchResult } from './types.ts'

/** The codes of the server and of the client. A newer server may send a code that is not among them. */
export type ErrorCode =
  | ServerErrorCode
  | 'unreachable'
  | 'aborted'
  | 'unexplained'
  | 'unexpected_answer'
  | 'invalid_value'
  | 'lock_held'
  | 'lock_lost'

/** The body of an error, as `application/problem+json` (RFC 9457) with the fields that Anneal adds. */
export interface Problem {
  readonly code: ErrorCode
  readonly title: string
  readonly detail: string
  readonly status: number
  readonly [field: string]: unknown
}

/**
 * A failed call. `code` is a server code, such as `quorum_unavailable`, or one of these:
 * - `unreachable`: no response. A write may have been applied unless `sent` is false.
 * - `aborted`: the caller's signal ended the call. A write may have been applied unless `sent` is false.
 * - `unexplained`: an error response without a body, as for HEAD.
 * - `unexpected_answer`: the response did not come from an Anneal node.
 * - `invalid_value`: a handle has met a value that is not JSON, that fails its schema, or that it cannot return or edit exactly.
 * - `lock_held`: another client holds the lock.
 * - `lock_lost`: the lock was lost before the end of its `await using` block.
 * - `bad_parameter` or `bad_key` with status 0: an argument is invalid and nothing was sent.
 */
export class AnnealClientError extends Error {
  readonly code: ErrorCode
  /** The HTTP status; 0 if there was no response. */
  readonly status: number
  /** The base URL of the node that was asked last. */
  readonly node: string
  readonly problem: Problem
  /** False if the request certainly never reached a node. */
  readonly sent: boolean
  /** Whether the call was a write that may have taken effect, or may still do so. */
  mayBeApplied = false
  /** Whether the error had no majority. A failed condition may then rest on an old value. */
  minority: boolean
  /** The wait that the response has asked for in `Retry-After`, or 0. */
  retryAfterMs = 0

  constructor(node: string, problem: Problem, sent: boolean, cause?: unknown) {
    super(problem.detail === '' ? problem.title : problem.detail, { cause })
    this.name = 'AnnealClientError'
    this.code = problem.code
    this.status = problem.status
    this.node = node
    this.problem = problem
    this.sent = sent
    this.minority = problem['minority'] === true
  }

  /** Whether the same call may succeed later. Check `mayBeApplied` before repeating a write. */
  get isTransient(): boolean {
    return this.code === 'unreachable' || [408, 429, 502, 503, 504].includes(this.status)
  }

  /** Converts an error response. A body that is not problem+json becomes `unexpected_answer`. */
  static fromAnswer(node: string, status: number, body: string): AnnealClientError {
    if (body === '') return AnnealClientError.unexplained(node, status)
    const fields = parseObject(body)
    const text = (name: string): string => (typeof fields?.[name] === 'string' ? fields[name] : '')
    if (text('code') === '') return AnnealClientError.unexpected(node, status, body.slice(0, 200))
    const problem = {
      ...fields,
      code: text('code') as ErrorCode,
      title: text('title'),
      detail: text('detail'),
      status
    }
    return new AnnealClientError(node, problem, true)
  }

  /** Converts the result of an operation that has failed in a batch. */
  static fromResult(node: string, result: BatchResult): AnnealClientError {
    const text = JSON.stringify({ ...result, revision: result.revision?.toString() })
    return AnnealClientError.fromAnswer(node, result.status, text)
  }

  static unexplained(node: string, status: number): AnnealClientError {
    const detail = `${node} answered ${status} with an empty body`
    const problem: Problem = { code: 'unexplained', title: 'Unexplained error', detail, status }
    return new AnnealClientError(node, problem, true)
  }

  static unexpected(node: string, status: number, what: string): AnnealClientError {
    const detail = `${node} answered ${status} with a body that is not an Anneal response: ${what}`
    const problem: Problem = {
      code: 'unexpected_answer',
      title: 'Unexpected answer',
      detail,
      status
    }
    return new AnnealClientError(node, problem, true)
  }

  /** Reports a name that a URL cannot contain. */
  static badKey(detail: string): AnnealClientError {
    return AnnealClientError.misused(detail, { code: 'bad_key', title: 'Bad key' })
  }

  static invalidValue(detail: string): AnnealClientError {
    return AnnealClientError.misused(detail, { code: 'invalid_value', title: 'Invalid value' })
  }

  static wrongType(detail: string): AnnealClientError {
    return AnnealClientError.misused(detail, { code: 'wrong_type', title: 'Wrong type' })
  }

  /** Reports a condition on a key that the client itself has found unmet. */
  static unmet(key: string, detail: string): AnnealClientError {
    const problem: Problem = {
      code: 'precondition_failed',
      title: 'Precondition failed',
      detail,
      status: 412,
      key
    }
    return new AnnealClientError('', problem, true)
  }

  /** Reports a marked answer to a call that needs a majority. */
  static noMajority(node: string, detail: string): AnnealClientError {
    const problem: Problem = {
      code: 'quorum_unavailable',
      title: 'Quorum unavailable',
      detail,
      status: 503
    }
    return new AnnealClientError(node, problem, true)
  }

  /** Reports an invalid argument. */
  static misused(
    detail: string,
    name: Pick<Problem, 'code' | 'title'> = { code: 'bad_parameter', title: 'Bad parameter' }
  ): AnnealClientError {
    return new AnnealClientError('', { ...name, detail, status: 0 }, false)
  }

  static aborted(node: string, sent: boolean, reason: unknown): AnnealClientError {
    const when = sent ? 'the response arrived' : 'it was sent'
    const detail = `the call to ${node} was aborted before ${when}`
    const problem: Problem = { code: 'aborted', title: 'Aborted', detail, status: 0 }
    return new AnnealClientError(node, problem, sent, reason)
  }

  /** Reports a call that has used up its time limit. */
  static outOfTime(node: string, limitMs: number, cause: unknown): AnnealClientError {
    const detail = `${node} gave no answer in time: the call has a time limit of ${limitMs} ms, which the client's option timeoutMs sets`
    const problem: Problem = { code: 'unreachable', title: 'Unreachable', detail, status: 0 }
    return new AnnealClientError(node, problem, true, cause)
  }

  /** Converts an error of the transport. */
  static unreachable(node: string, thrown: unknown): AnnealClientError {
    const reason = reasonOf(thrown)
    const advice = tlsAdvice.find(([pattern]) => pattern.test(reason))?.[1]
    const detail = `${node} cannot be reached: ${advice ? `${advice} (${reason})` : reason}`
    const problem: Problem = { code: 'unreachable', title: 'Unreachable', detail, status: 0 }
    const sent = advice === undefined && !neverSent.has(reason) && !failedToConnect(thrown)
    return new AnnealClientError(node, problem, sent, thrown)
  }
}

/** Failures that precede the connection. Even a write may be retried after them. */
const neverSent = new Set([
  'ECONNREFUSED',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'ENOTFOUND',
  'EAI_AGAIN',
  'UND_ERR_CONNECT_TIMEOUT',
  // The ports that the fetch standard blocks, such as 6000.
  'bad port'
])

/** Failures of the TLS handshake, which precedes the request. */
const tlsAdvice: readonly (readonly [RegExp, string])[] = [
  [/^ERR_TLS_CERT_ALTNAME_INVALID$/, 'its certificate does not name this host'],
  [
    /^CERT_(HAS_EXPIRED|NOT_YET_VALID)$/,
    "its certificate or a CA on its path is out of date; check this machine's clock and ANNEAL_CACERT, then renew the node's certificate"
  ],
  [
    /^(CERT_|UNABLE_TO_|(DEPTH_ZERO_)?SELF_SIGNED_CERT)/,
    "its certificate is not trusted; set ANNEAL_CACERT to the cluster's CA file"
  ],
  [/^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/, 'it does not speak TLS; try http://']
]

/** Whether connecting failed for every address of the node. */
function failedToConnect(thrown: unknown): boolean {
  const errors = causesOf(thrown)
  const isConnectError = (error: unknown) =>
    error instanceof Error && 'syscall' in error && error.syscall === 'connect'
  return errors.length > 0 && errors.every(isConnectError)
}

/** Finds the error code in the cause, because the error itself only says that the request failed. */
function reasonOf(thrown: unknown): string {
  if (!(thrown instanceof Error)) return String(thrown)
  if (thrown.name === 'TimeoutError') return 'no answer in time'
  for (const error of causesOf(thrown)) {
    if (error instanceof Error && 'code' in error && error.code) return String(error.code)
  }
  return thrown.cause instanceof Error ? thrown.cause.message : thrown.message
}

function causesOf(thrown: unknown): readonly unknown[] {
  const cause = thrown instanceof Error ? thrown.cause : undefined
  return cause instanceof AggregateError ? cause.errors : [cause]
}

/** Returns null unless the text is a JSON object or array. */
export function parseObject(body: string): Readonly<Record<string, unknown>> | null {
  try {
    const parsed = JSON.parse(body)
    return typeof parsed === 'object' ? parsed : null
  } catch {
    return null
  }
}

/** Whether a call of the client has failed with one of these codes. */
export function hasCode(
  thrown: unknown,
  ...codes: readonly ErrorCode[]
): thrown is AnnealClientError {
  return thrown instanceof AnnealClientError && codes.includes(thrown.code)
}
