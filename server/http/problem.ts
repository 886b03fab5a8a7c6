import type { FastifyReply } from 'fastify'
import {
  AnnealError,
  badBody,
  type ErrorCode,
  type ErrorDetails,
  errorStatus
} from '../../core/errors.ts'
import { capitalized } from '../../core/wording.ts'
import { discardBody } from './connections/unread-body.ts'
import type { HttpCall } from './http-call.ts'
import type { HttpResponse, ResponseHeaders } from './response.ts'

export const problemType = 'application/problem+json'

/** An AnnealError, or its fields alone if the failure is too common to pay for a stack trace. */
export interface RequestFailure {
  readonly code: ErrorCode
  readonly message: string
  readonly details?: ErrorDetails
}

/** The body of an error response (RFC 9457). The details of the error are further fields. */
export interface ProblemDocument {
  readonly type: string
  readonly title: string
  readonly status: number
  readonly code: ErrorCode
  readonly detail: string
}

export function problemOf({ code, message, details }: RequestFailure): ProblemDocument {
  return {
    type: 'about:blank',
    title: capitalized(code.replaceAll('_', ' ')),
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
export function withApplied({ code, message, details }: RequestFailure): RequestFailure {
  return {
    code,
    message,
    details: { applied: code === 'internal' ? 'unknown' : false, ...details }
  }
}

/** Builds an error response with the given headers, and counts the error. */
export function problemResponse(
  { http }: HttpCall,
  failure: RequestFailure,
  given: ResponseHeaders = {}
): HttpResponse & { readonly body: readonly [Buffer] } {
  const problem = problemOf(failure)
  http.gateway.statistics.countProblem(failure.code)
  const headers: ResponseHeaders = { ...given, 'content-type': `${problemType}; charset=utf-8` }
  if (problem.status === 401) headers['www-authenticate'] = 'Bearer'
  if (problem.status === 503 || problem.status === 429)
    headers['retry-after'] = String(failure.details?.['retryAfter'] ?? 1)
  return { status: problem.status, headers, body: [Buffer.from(JSON.stringify(problem))] }
}

/**
 * Answers a request with an error, whether or not its body has been read. It takes the reply over, so that the headers
 * of the failed response are not sent.
 */
export function sendError(reply: FastifyReply, thrown: unknown): void {
  sendFailure(reply, toFailure(thrown, reply.request.call), thrown)
}

/** Answers like `sendError` for a key that may be consistent. The error also says whether the request was applied. */
export function sendCommandError(reply: FastifyReply, thrown: unknown): void {
  sendFailure(reply, withApplied(toFailure(thrown, reply.request.call)), thrown)
}

function sendFailure(reply: FastifyReply, failure: RequestFailure, thrown: unknown): void {
  const { call } = reply.hijack().request
  const { environment, gateway } = call.http
  const { code } = failure
  // The rest of the body may take long to arrive, and must not keep the request in flight.
  call.finish(errorStatus[code])
  if (code === 'unauthenticated' || code === 'forbidden')
    gateway.audit.refusal(call, call.ticket.tokenName, failure)
  else if (code === 'internal')
    environment.log.error({ ...call.describe(), error: thrown }, 'a request failed')
  else environment.log.debug({ requestId: call.id, code }, 'a request was refused')
  if (!call.isConnected) return
  void discardBody(call.response).then(() => {
    if (call.response.headersSent) {
      call.response.destroy()
      return
    }
    const {
      status,
      headers,
      body: [json]
    } = problemResponse(call, failure)
    call.writeHead(status, { ...headers, 'content-length': json.length })
    call.response.end(json)
  })
}

function toFailure(thrown: unknown, { http }: HttpCall): RequestFailure {
  if (thrown instanceof AnnealError || isPlainFailure(thrown)) return thrown
  const {
    code,
    message,
    statusCode = 500
  } = thrown as Error & { code?: string; statusCode?: number }
  switch (code) {
    case 'FST_ERR_MAX_PARAM_LENGTH': {
      const { maxKeyBytes } = http.environment.config.limits
      const detail = `the bucket or the key is longer than the limit of ${maxKeyBytes} bytes`
      return new AnnealError('bad_key', detail, { maxKeyBytes })
    }
    case 'FST_ERR_BAD_URL':
      return new AnnealError(
        'bad_key',
        'the path is not percent-encoded UTF-8: encode the bucket and the key with encodeURIComponent'
      )
    case 'FST_ERR_CTP_INVALID_MEDIA_TYPE':
      return badBody('the body must be JSON: send it with Content-Type: application/json')
    default:
      return statusCode < 500 ? new AnnealError('bad_request', message) : AnnealError.from(thrown)
  }
}

function isPlainFailure(thrown: unknown): thrown is RequestFailure {
  return !(thrown instanceof Error) && Object.hasOwn(errorStatus, Object(thrown).code)
}
