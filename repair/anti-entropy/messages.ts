import { create, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { ByteReader, ByteWriter, noBytes, varintRoom } from '../../core/bytes.ts'
import type { ErrorCode } from '../../core/errors.ts'
import { checkInput } from '../../core/errors.ts'
import { mebi } from '../../core/limits.ts'
import { decodeMessage, type FieldLimits } from '../../core/protobuf.ts'
import * as schema from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { partitionsMax } from '../../ring/ring-position.ts'

export type AntiEntropyRequest = schema.AntiEntropyRequest
export type AntiEntropyResponse = schema.AntiEntropyResponse
export type RequestFields = Exclude<
  MessageInitShape<typeof schema.AntiEntropyRequestSchema>,
  AntiEntropyRequest
>
export type ResponseFields = Exclude<
  MessageInitShape<typeof schema.AntiEntropyResponseSchema>,
  AntiEntropyResponse
>
export type RequestStep = NonNullable<RequestFields['step']>

/** The peer link carries session messages in encoded form, because sessions meter, cache and resend the bytes. */
export interface RequestFrame {
  readonly kind: 'antiEntropy'
  readonly payload: Uint8Array
}

export interface ResponseFrame {
  readonly kind: 'antiEntropyReply'
  readonly payload: Uint8Array
}

export interface FailureFrame {
  readonly kind: 'failure'
  readonly code: ErrorCode | 'epoch'
  readonly message: string
  readonly details: string
}

export type Respond = (frame: ResponseFrame | FailureFrame) => void

export const sessionIdBytes = 8
export const rootBytes = 8
/** The target size of the rows in one message. A single row may be larger. */
export const rowsBytesMax = 192 * 1024
/** The number of requests that an initiator keeps in flight. */
export const laneCount = 4

/** The maximum size of a message without its rows. */
const indexBytesMax = 32 * mebi
/**
 * The most rows that one response describes. It allows for a quarter of a partition, of which the initiator may hold
 * almost nothing.
 */
const entriesMax = 2 ** 20

// The limits are well above the largest messages that a node sends.
const sharedLimits = [
  ...schema.RowsSchema.fields.map((field) => [field, 16_384] as const),
  ...schema.DotListsSchema.fields.map((field) => [field, 2 * entriesMax] as const),
  ...schema.FactSchema.fields.map((field) => [field, 8 * partitionsMax] as const),
  [schema.DotListsSchema.field.incarnations, 2 ** 18] as const
]
const requestLimits: FieldLimits = new Map([
  ...sharedLimits,
  [schema.AntiEntropyRequestSchema.field.partitions, 4096],
  [schema.AntiEntropyRequestSchema.field.facts, 16_384],
  [schema.TreeNodesSchema.field.nodeDeltas, 4096],
  [schema.CompareRequestSchema.field.leafDeltas, 4096],
  [schema.TransferRequestSchema.field.leafDeltas, 16_384]
])
const responseLimits: FieldLimits = new Map([
  ...sharedLimits,
  ...schema.CompareResponseSchema.fields.map((field) => [field, entriesMax] as const),
  [schema.AntiEntropyResponseSchema.field.facts, 16_384],
  [schema.TreeNodesSchema.field.nodeDeltas, 65_536]
])

export function encodeRequest(fields: RequestFields): RequestFrame {
  return { kind: 'antiEntropy', payload: toPayload(schema.AntiEntropyRequestSchema, fields) }
}

export function encodeResponse(fields: ResponseFields): ResponseFrame {
  return {
    kind: 'antiEntropyReply',
    payload: toPayload(schema.AntiEntropyResponseSchema, fields)
  }
}

/** Errors: DecodeError. */
export function decodeRequest({ payload }: RequestFrame): AntiEntropyRequest {
  const request = fromPayload(schema.AntiEntropyRequestSchema, payload, requestLimits)
  checkMessage(request.session.length === sessionIdBytes, 'the session id has the wrong length')
  const isTwoWay = request.step.case === 'open' && !request.step.value.catchesUp
  checkMessage(!(request.forVotes && isTwoWay), 'a session for votes is not a catch-up')
  return request
}

/** Errors: DecodeError. */
export function decodeResponse({ payload }: ResponseFrame): AntiEntropyResponse {
  return fromPayload(schema.AntiEntropyResponseSchema, payload, responseLimits)
}

type SessionSchema =
  | typeof schema.AntiEntropyRequestSchema
  | typeof schema.AntiEntropyResponseSchema

/** Appends the data of the rows to the encoded message. The protobuf encoder would copy it three times. */
function toPayload<Schema extends SessionSchema>(type: Schema, fields: MessageInitShape<Schema>) {
  const message = create(type, fields)
  const { rows } = message
  const head = toBinary(type, { ...message, rows: rows && { ...rows, data: noBytes } })
  const data = rows?.data ?? noBytes
  return new ByteWriter(varintRoom + head.length + data.length)
    .lengthPrefixed(head)
    .bytes(data)
    .finish()
}

function fromPayload<Schema extends SessionSchema>(
  type: Schema,
  payload: Uint8Array,
  limits: FieldLimits
) {
  const reader = new ByteReader(payload)
  const message = decodeMessage(type, reader.lengthPrefixed(), limits)
  if (message.rows !== undefined) message.rows.data = reader.bytes(reader.remaining)
  reader.finish()
  checkMessage(payload.length - dataBytesOf(message) <= indexBytesMax, 'it is too large')
  return message
}

export const inTransitResponse = encodeResponse({ step: { case: 'inTransit', value: true } })

export function dataBytesOf({ rows }: Pick<RequestFields, 'rows'>): number {
  return rows?.data?.length ?? 0
}

/** Whether the response to this step carries rows, and so can be of any size. */
export function fetchesRows(step: RequestStep): boolean {
  return (
    step.case === 'pull' || (step.case === 'transfer' && Boolean(step.value.leafDeltas?.length))
  )
}

/** Checks a rule that the schema cannot express. Errors: DecodeError. */
export function checkMessage(holds: boolean, violation: string): asserts holds {
  checkInput(holds, `invalid anti-entropy message: ${violation}`)
}
