import { redact } from '../../core/redaction.ts'
import { parseTraceparent } from '../../core/trace.ts'
import { isoTime } from '../../core/wording.ts'
import type { NodeEnvironment } from '../api/environment.ts'
import type { StatisticsApi } from '../api/gateway-api.ts'
import type { GatewayOperation } from './request-treatments.ts'

/** A data request that took longer than `log.slowRequestMs`. */
interface SlowRequest {
  readonly requestId: string | number | undefined
  readonly operation: GatewayOperation
  readonly status: number
  /** The size of the request and its response together. */
  readonly bytes: number
  readonly durationMs: number
  /** What the request waited for the longest; null if that is unknown. */
  readonly waitedFor: string | null
  readonly traceparent: string | undefined
  readonly buckets: readonly string[]
  readonly tokenName: string | null
}

/** The record leaves out a bucket with a longer name, so that a client cannot choose the size of the record. */
const bucketCharactersMax = 256

/** Logs a slow request, and adds it to the list that `/admin/slow` shows. */
export function reportSlowRequest(
  { nodeId, clock, log }: NodeEnvironment,
  statistics: StatisticsApi,
  request: SlowRequest
): void {
  const { requestId, operation, status, bytes, durationMs, waitedFor, tokenName } = request
  const buckets = request.buckets.filter(({ length }) => length <= bucketCharactersMax)
  const traceId = parseTraceparent(request.traceparent)?.traceId
  log.info(
    {
      requestId,
      operation,
      buckets,
      tokenName,
      status,
      bytes,
      durationMs,
      waitedFor: waitedFor ?? undefined,
      traceId
    },
    'slow request'
  )
  statistics.addSlowRequest({
    at: isoTime(clock.now()),
    node: nodeId,
    requestId: redact(String(requestId)),
    operation,
    status,
    bytes,
    durationMs,
    waitedFor,
    traceId: traceId ?? null,
    buckets,
    token: tokenName
  })
}
