import { AnnealError, type ErrorCode, type ErrorDetails, errorStatus } from '../../core/errors.ts'
import type { Config } from '../config/schema.ts'
import { jsonOnly } from './body-parsers.ts'
import type { Call } from './call.ts'
import { discardBody } from './connections/unread-body.ts'
import { type FlatHeaders, type HttpContext, type HttpResponse, send } from './response.ts'

export const problemType = 'application/problem+json'

/** An AnnealError, or its fields alone if the failure is too common to pay for a stack trace. */
export interface Failure {
  readonly code: ErrorCode
  readonly message: string
  readonly details?: ErrorDetails
}

/** The body of an error response (RFC 9457). */
export function problemOf({ code, message, details }: Failure) {
  const title = code.charAt(0).toUpperCase() + code.slice(1).replaceAll('_', ' ')
  return {
    type: 'about:blank',
    title,
    status: errorStatus[code],
    code,
    detail: message,
    ...details
  }
}

/**
 * Completes an error of a consistent key. The error of a command already says whether it was applied. Any other error
 * came before the command, unless it is a bug.
 */
export function withApplied({ code, message, details }: Failure): Failure {
  return {
    code,
    message,
    details: { applied: code === 'internal' ? 'unknown' : false, ...details }
  }
}

/** Builds an error response, adding to `headers`, and counts the error. */
export function problemResponse(
  { node }: HttpContext,
  failure: Failure,
  headers: FlatHeaders
): HttpResponse {
  const problem = problemOf(failure)
  node.metrics.countProblem(failure.code)
  headers.push('content-type', `${problemType}; charset=utf-8`)
  if (problem.status === 401) headers.push('www-authenticate', 'Bearer')
  if (problem.status === 503) headers.push('retry-after', '1')
  return { status: problem.status, headers, body: Buffer.from(JSON.stringify(problem)) }
}

/** Answers a call with an error, whether or not its body has been read. `saysApplied` adds `withApplied`. */
export function refuse(http: HttpContext, call: Call, thrown: unknown, saysApplied = false): void {
  const plain = toFailure(thrown, http.node.config.limits)
  const failure = saysApplied ? withApplied(plain) : plain
  // The rest of the body may take long to arrive, and must not keep the request in flight.
  call.finish(errorStatus[failure.code])
  logFailure(http, call, failure, thrown)
  void discardBody(call.response, !http.server.listening).then(() => {
    if (call.response.headersSent) call.response.destroy()
    else send(http, call, problemResponse(http, failure, ['x-coordinator', http.node.id]))
  })
}

export function badPath(): AnnealError {
  const advice = 'encode the bucket and the key with encodeURIComponent'
  return new AnnealError('bad_key', `the path is not percent-encoded UTF-8: ${advice}`)
}

function logFailure(
  { node, gateway }: HttpContext,
  call: Call,
  failure: Failure,
  error: unknown
): void {
  const { code } = failure
  if (code === 'unauthenticated' || code === 'forbidden') {
    gateway.audit.refusal(call, call.ticket.tokenName, failure)
  } else if (code === 'internal') node.log.error({ ...call.describe(), error }, 'a request failed')
  else node.log.debug({ requestId: call.id, code }, 'a request was refused')
}

function toFailure(thrown: unknown, { maxKeyBytes }: Config['limits']): Failure {
  if (thrown instanceof AnnealError || isPlainFailure(thrown)) return thrown
  const {
    code,
    message,
    statusCode = 500
  } = thrown as Error & { code?: string; statusCode?: number }
  switch (code) {
    case 'FST_ERR_MAX_PARAM_LENGTH': {
      const detail = `the bucket or the key is longer than the limit of ${maxKeyBytes} bytes`
      return new AnnealError('bad_key', detail, { maxKeyBytes })
    }
    case 'FST_ERR_BAD_URL':
      return badPath()
    case 'FST_ERR_CTP_INVALID_MEDIA_TYPE':
      return new AnnealError('bad_body', jsonOnly)
    default:
      return statusCode < 500 ? new AnnealError('bad_request', message) : AnnealError.from(thrown)
  }
}

function isPlainFailure(thrown: unknown): thrown is Failure {
  return !(thrown instanceof Error) && Object.hasOwn(errorStatus, Object(thrown).code)
}
