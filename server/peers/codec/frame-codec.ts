import { create, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { assert } from '../../../core/assert.ts'
import { noBytes } from '../../../core/bytes.ts'
import { checkInput, DecodeError } from '../../../core/errors.ts'
import { frameEntriesMax, metaEntriesMax, siblingsCeiling } from '../../../core/limits.ts'
import { decodeMessage, type FieldLimits } from '../../../core/protobuf.ts'
import {
  CoordinateSchema,
  FrameSchema,
  type Frame as GeneratedFrame,
  type KeyBatch,
  KeyBatchSchema,
  RelaySchema,
  SiblingSchema
} from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { receiversMax } from '../regions/relay-protocol.ts'
import { fromGenerated, type GeneratedBody, toGenerated } from './body-mapping.ts'
import type { Frame, FrameEntry, Request, Response } from './frames.ts'
import { type BatchedKind, type BodyKind, requestTable } from './request-table.ts'

export interface EncodedFrame {
  readonly ids: readonly number[]
  /** The protobuf message of the frame, without its attachment. */
  readonly message: Uint8Array
  /**
   * The value of the frame's only body, or empty if that has none or a short one. It stays out of `message`, so that the
   * frames for several replicas share one copy of it.
   */
  readonly attachment: Uint8Array
  /** The length of the message and the attachment together. */
  readonly bytes: number
}

export interface DecodedFrame {
  readonly epoch: string
  readonly traceparent: string | undefined
  /** All have the same kind and the same bucket. Their bodies are null if this release does not know the kind. */
  readonly entries: readonly FrameEntry<Request | Response | null>[]
  readonly bytes: number
}

/** A shorter value fits into the buffer that the encoder allocates anyway. */
const attachmentBytesMin = 64

const listFields = KeyBatchSchema.fields.filter(({ fieldKind }) => fieldKind === 'list')
const batchedKinds = listFields.map(({ localName }) => localName as BatchedKind)
const batchedKindSet: ReadonlySet<BodyKind> = new Set(batchedKinds)

const frameLimits: FieldLimits = new Map([
  ...FrameSchema.fields.map((field) => [field, 1] as const),
  ...listFields.map((field) => [field, frameEntriesMax] as const),
  [FrameSchema.field.ids, frameEntriesMax],
  [RelaySchema.field.receivers, frameEntriesMax * receiversMax],
  [CoordinateSchema.field.meta, frameEntriesMax * metaEntriesMax],
  [SiblingSchema.field.meta, siblingsCeiling * metaEntriesMax]
])

/** Whether several bodies of this kind can share a frame. */
export function isBatched(kind: BodyKind): boolean {
  return batchedKindSet.has(kind)
}

/** Encodes a frame with one entry. */
export function encodeFrame(frame: Frame): EncodedFrame {
  return encodeEntries([frame], frame.epoch, frame.traceparent)
}

/** Encodes one frame. If there are several entries, they must have the same batched kind and the same bucket. */
export function encodeEntries(
  entries: readonly FrameEntry[],
  epoch: string,
  traceparent = ''
): EncodedFrame {
  const first = entries[0]?.body
  assert(first !== undefined, 'a frame has an entry')
  const attachment = entries.length === 1 ? attachmentOf(first) : noBytes
  const messages = entries.map(({ body }) =>
    toGenerated(attachment.length === 0 ? body : withAttachment(body, noBytes))
  )
  const bucket = 'bucket' in first ? first.bucket : noBytes
  const body = isBatched(first.kind)
    ? { case: 'keys', value: { bucket, [first.kind]: messages } }
    : { case: first.kind, value: messages[0] }
  const ids = entries.map(({ id }) => id)
  // The type checker cannot tie the fields of a body to its kind.
  const fields = { ids, epoch, traceparent, body } as MessageInitShape<typeof FrameSchema>
  const message = toBinary(FrameSchema, create(FrameSchema, fields))
  return { ids, message, attachment, bytes: message.length + attachment.length }
}

/** The `bytes` fields of the result share memory with the input. Errors: DecodeError. */
export function decodeFrame(message: Uint8Array, attachment: Uint8Array = noBytes): DecodedFrame {
  const frame = decodeMessage(FrameSchema, message, frameLimits)
  const bodies = bodiesOf(frame).map(fromGenerated)
  const [first] = bodies
  checkInput(
    first === undefined || bodies.length === frame.ids.length,
    'a frame does not have one id for each entry'
  )
  if (first !== undefined && attachment.length > 0) {
    checkInput(bodies.length === 1, 'a frame with several entries has an attachment')
    bodies[0] = withAttachment(first, attachment)
  }
  return {
    epoch: frame.epoch,
    traceparent: frame.traceparent || undefined,
    entries: frame.ids.map((id, at) => ({ id, body: bodies[at] ?? null })),
    bytes: message.length + attachment.length
  }
}

/** Returns no bodies if their kind is unknown. */
function bodiesOf({ body }: GeneratedFrame): GeneratedBody[] {
  if (body.case === undefined) return []
  if (body.case === 'keys') return bodiesOfBatch(body.value)
  const { $typeName: _, ...fields } = body.value
  return [{ kind: body.case, ...fields } as GeneratedBody]
}

function bodiesOfBatch(batch: KeyBatch): GeneratedBody[] {
  const [kind, otherKind] = batchedKinds.filter((one) => batch[one].length > 0)
  checkInput(otherKind === undefined, 'a batch has entries of several kinds')
  if (kind === undefined) return []
  const { bucket } = batch
  const isRequest = Object.hasOwn(requestTable, kind)
  return batch[kind].map(
    ({ $typeName: _, ...fields }) =>
      (isRequest ? { kind, bucket, ...fields } : { kind, ...fields }) as GeneratedBody
  )
}

function attachmentOf(body: Request | Response): Uint8Array {
  let value: Uint8Array = noBytes
  if (body.kind === 'coordinate') value = body.value
  else if ('object' in body) value = body.object
  else if ('payload' in body) value = body.payload
  return value.length >= attachmentBytesMin ? value : noBytes
}

function withAttachment(body: Request | Response, attachment: Uint8Array): Request | Response {
  if (body.kind === 'coordinate') return { ...body, value: attachment }
  if ('object' in body) return { ...body, object: attachment }
  if ('payload' in body) return { ...body, payload: attachment }
  throw new DecodeError(`a frame of the kind ${body.kind} cannot have an attachment`)
}
