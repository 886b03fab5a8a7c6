import { create, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { noBytes } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'
import { membersMax, metaEntriesMax, siblingsCeiling } from '../../../core/limits.ts'
import { decodeMessage, type FieldLimits } from '../../../core/protobuf.ts'
import {
  CoordinateSchema,
  FrameSchema,
  RelaySchema,
  SiblingSchema
} from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { fromGenerated, type GeneratedBody, toGenerated, toSafeInteger } from './body-mapping.ts'
import type { Frame, Request, Response } from './frames.ts'

export interface EncodedFrame {
  readonly id: number
  /** The protobuf message of the frame, without its attachment. */
  readonly message: Uint8Array
  /**
   * The value of the body, or empty if the body has none or a short one. It stays out of `message`, so that the frames for
   * several replicas share one copy of it.
   */
  readonly attachment: Uint8Array
  /** The length of the message and the attachment together. */
  readonly bytes: number
}

export interface DecodedFrame extends Omit<Frame, 'body'> {
  /** Null if this release does not know the kind of the body. */
  readonly body: Request | Response | null
  readonly bytes: number
}

/** A shorter value fits into the buffer that the encoder allocates anyway. */
const attachmentBytesMin = 64

const frameLimits: FieldLimits = new Map([
  ...FrameSchema.fields.map((field) => [field, 1] as const),
  [RelaySchema.field.receivers, membersMax],
  [CoordinateSchema.field.meta, metaEntriesMax],
  [CoordinateSchema.field.siblings, siblingsCeiling],
  [SiblingSchema.field.meta, siblingsCeiling * metaEntriesMax]
])

export function encodeFrame({ id, epoch, body, traceparent = '' }: Frame): EncodedFrame {
  const attachment = attachmentOf(body)
  const value = toGenerated(attachment.length === 0 ? body : withAttachment(body, noBytes))
  // The type checker cannot tie the fields of a body to its kind.
  const fields = { id: BigInt(id), epoch, traceparent, body: { case: body.kind, value } }
  const frame = create(FrameSchema, fields as MessageInitShape<typeof FrameSchema>)
  const message = toBinary(FrameSchema, frame)
  return { id, message, attachment, bytes: message.length + attachment.length }
}

/** The `bytes` fields of the result share memory with the input. Errors: DecodeError. */
export function decodeFrame(message: Uint8Array, attachment: Uint8Array = noBytes): DecodedFrame {
  const frame = decodeMessage(FrameSchema, message, frameLimits)
  let body: Request | Response | null = null
  if (frame.body.case !== undefined) {
    const { $typeName: _, ...fields } = frame.body.value
    body = fromGenerated({ kind: frame.body.case, ...fields } as GeneratedBody)
    if (attachment.length > 0) body = withAttachment(body, attachment)
  }
  return {
    id: toSafeInteger(frame.id),
    epoch: frame.epoch,
    body,
    traceparent: frame.traceparent || undefined,
    bytes: message.length + attachment.length
  }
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
