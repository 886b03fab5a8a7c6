import { AnnealError, type ErrorCode, type ErrorDetails, errorStatus } from '../../core/errors.ts'
import type { Config } from '../config/schema.ts'
import { jsonOnly } from './body-parsers.ts'
import {
  type Call,
  type FlatHeaders,
  type HttpContext,
  type HttpResponse,
  send
} from './response.ts'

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

/** Logs an error that Fastify or a handler threw, and sends it to the client. */
export function sendError(http: HttpContext, call: Call, thrown: unknown): void {
  const { log, config, id } = http.node
  const error = toAnnealError(thrown, config.limits)
  if (error.code === 'unauthenticated' || error.code === 'forbidden') {
    http.audit.refusal(call, http.authenticator.identify(call.request).name, error)
  } else log.debug({ requestId: call.id, code: error.code }, 'a request was refused')
  if (error.code === 'internal') {
    const { method, url = '' } = call.request
    const [path] = url.split('?', 1)
    log.error({ requestId: call.id, method, path, error: thrown }, 'a request failed')
  }
  if (call.response.headersSent) call.response.destroy()
  else send(http, call, problemResponse(http, error, ['x-coordinator', id]))
}

function toAnnealError(
  thrown: unknown,
  { maxKeyBytes, maxValueBytes }: Config['limits']
): AnnealError {
  if (thrown instanceof AnnealError) return thrown
  const {
    code,
    message,
    statusCode = 500
  } = thrown as Error & { code?: string; statusCode?: number }
  switch (code) {
    case 'FST_ERR_CTP_BODY_TOO_LARGE': {
      const detail = `the body is too large: a value may have up to ${maxValueBytes} bytes; split it, or raise limits.maxValueBytes`
      return new AnnealError('value_too_large', detail, { maxValueBytes })
    }
    case 'FST_ERR_MAX_PARAM_LENGTH': {
      const detail = `the bucket or the key is longer than the limit of ${maxKeyBytes} bytes`
      return new AnnealError('bad_key', detail, { maxKeyBytes })
    }
    case 'FST_ERR_BAD_URL': {
      const advice = 'encode the bucket and the key with encodeURIComponent'
      return new AnnealError('bad_key', `the path is not percent-encoded UTF-8: ${advice}`)
    }
    case 'FST_ERR_CTP_INVALID_MEDIA_TYPE':
      return new AnnealError('bad_body', jsonOnly)
    case 'FST_ERR_CTP_INVALID_CONTENT_LENGTH':
      return new AnnealError('bad_body', 'the length of the body differs from its Content-Length')
    default:
      return statusCode < 500 ? new AnnealError('bad_request', message) : AnnealError.from(thrown)
  }
}
