import { AnnealError } from '../../../core/errors.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { RequestOptions, TouchRequest } from '../../data/data-request.ts'
import { parseInt64 } from '../../data/key-changes.ts'
import type { Call } from '../call.ts'
import { extendSocketTimeout } from '../connections/socket-timeout.ts'
import { conditionsOf } from './preconditions.ts'

/** The validated query of a data request. */
export interface DataQuery {
  readonly r?: string
  readonly w?: string
  readonly timeout?: number
  readonly sloppy?: boolean
  readonly sibling?: string
  readonly ttl?: number
  readonly by?: string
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
    trace: ticket,
    caller: call
  }
}

/** Reads a write that has no body. */
export function writeRequestOf(call: Call, query: DataQuery): TouchRequest {
  return Object.assign(optionsOf(call, query), {
    ttlSeconds: query.ttl,
    conditions: conditionsOf(call.request.headers),
    stillWanted: () => call.ticket.checkStillWanted()
  })
}

/** Reads the amount of an increment. Errors: `bad_parameter`. */
export function amountOf(by: string | number = 1): bigint {
  const amount = parseInt64(String(by))
  if (amount !== null) return amount
  const message = `by is ${JSON.stringify(String(by).slice(0, 64))}: it must be a whole number that fits in 64 bits`
  throw new AnnealError('bad_parameter', message, { parameter: 'by' })
}

/** Converts a quorum that has passed validation. */
export function quorumOf(value: string | number | null | undefined): QuorumSpec | undefined {
  if (value === undefined || value === null) return undefined
  return Number(value) || (value as QuorumSpec)
}
