import type { QuorumSpec } from '../../../ring/replication.ts'
import type { RequestOptions } from '../../requests/get-put-delete.ts'
import type { Call } from '../call.ts'
import { extendSocketTimeout } from '../connections/socket-timeout.ts'

/** The validated query of a data request. */
export interface DataQuery {
  readonly r?: string
  readonly w?: string
  readonly timeout?: number
  readonly sloppy?: boolean
  readonly sibling?: string
  readonly ttl?: number
  readonly wait?: number
  readonly return?: 'body'
}

/** Reads the options that all data requests share. An empty `Causal-Context` means none. */
export function optionsOf(call: Call, query: DataQuery): RequestOptions {
  const { request, ticket } = call
  const { r, w, timeout, sloppy } = query
  if (timeout !== undefined) extendSocketTimeout(request, timeout)
  const context = request.headers['causal-context']?.toString() || undefined
  return {
    r: quorumOf(r),
    w: quorumOf(w),
    timeoutMs: timeout,
    sloppy,
    context,
    memory: ticket.memory,
    caller: call
  }
}

/** Converts a quorum that has passed validation. */
export function quorumOf(value: string | number | null | undefined): QuorumSpec | undefined {
  if (value === undefined || value === null) return undefined
  return Number(value) || (value as QuorumSpec)
}
