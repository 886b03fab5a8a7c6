import type { Static } from 'typebox'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { RequestOptions, Started, TouchRequest } from '../../data/data-request.ts'
import { extendSocketTimeout } from '../connections/socket-timeout.ts'
import type { HttpCall } from '../http-call.ts'
import type { getSchema, incrementSchema, putSchema } from '../schemas/keys.ts'
import { idempotencyKeyOf } from './idempotency-key.ts'
import { conditionsOf } from './preconditions.ts'

/** The validated query of a data request. */
export type DataQuery = Readonly<
  Static<typeof getSchema.querystring> &
    Static<typeof putSchema.querystring> &
    Static<typeof incrementSchema.querystring>
>

/** Reads the options that all data requests share. An empty `Causal-Context` means none. */
export function optionsOf(call: HttpCall, query: DataQuery): Started<RequestOptions> {
  const { request, ticket } = call
  const { r, w, timeout, sloppy, bucketType } = query
  if (timeout !== undefined) extendSocketTimeout(request, timeout)
  const context = request.headers['causal-context']?.toString() || undefined
  return {
    r: quorumSpecOf(r),
    w: quorumSpecOf(w),
    onMinority: () => call.markMinority(),
    deadline: ticket.deadline,
    grant: ticket.grant,
    sloppy,
    bucketType,
    context,
    memory: ticket.memory,
    trace: ticket,
    caller: call,
    hasLeft: ticket.hasLeft,
    stillWanted: ticket.stillWanted
  }
}

/** Reads the options that all writes share. Each kind of write adds its own fields to this one record. */
export function writeRequestOf(call: HttpCall, query: DataQuery): TouchRequest {
  const { headers } = call.request
  return Object.assign(optionsOf(call, query), {
    ttlSeconds: query.ttl,
    conditions: conditionsOf(headers['if-match'], headers['if-none-match']),
    idempotencyKey: idempotencyKeyOf(call, headers['idempotency-key']?.toString())
  })
}

/** Converts a quorum that has passed validation: a count, which may be given as text, or a name such as `all`. */
export function quorumSpecOf(value: string | number | null | undefined): QuorumSpec | undefined {
  if (value === undefined || value === null) return undefined
  const count = Number(value)
  return count > 0 ? count : (value as QuorumSpec)
}
