import { create, toBinary } from '@bufbuild/protobuf'
import { assert } from '../../../core/assert.ts'
import { errorCodes } from '../../../core/errors.ts'
import { decodeMessage } from '../../../core/protobuf.ts'
import { type Frame, FrameSchema, type Ping } from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import type { FullDisk } from '../../process/disk-watch.ts'
import type { Request, Response } from './frames.ts'
import { checkClock } from './handshake-codec.ts'

type HotKind =
  | 'read'
  | 'readReply'
  | 'replicate'
  | 'relay'
  | 'relayed'
  | 'acknowledged'
  | 'coordinate'
  | 'coordinated'

/** A body that is off the hot path of puts and gets. The generated code encodes it. */
type ColdBody = Exclude<Request | Response, { kind: HotKind | 'antiEntropy' | 'antiEntropyReply' }>
type ColdKind = ColdBody['kind']

/** A cold body as the generated code decodes it. */
type Generated = {
  [Kind in ColdKind]: { kind: Kind } & Extract<Frame['body'], { case: Kind }>['value']
}[ColdKind]

export function encodeColdBody(body: ColdBody): Uint8Array {
  const schema = schemaOf(body.kind)
  return toBinary(schema, create(schema, toGenerated(body)))
}

/** Errors: DecodeError if the body is malformed or exceeds a limit. */
export function decodeColdBody(kind: ColdKind, bytes: Uint8Array): ColdBody {
  const { $typeName: _, ...fields } = decodeMessage(schemaOf(kind), bytes)
  // The type checker cannot tie a schema that is chosen at run time to its kind.
  return fromGenerated({ kind, ...fields } as Generated)
}

function schemaOf(kind: ColdKind) {
  const { message } = FrameSchema.field[kind]
  assert(message !== undefined, 'every frame body is a message')
  return message
}

function toGenerated(body: ColdBody): Record<string, unknown> {
  switch (body.kind) {
    case 'ping':
    case 'pong':
      return { ...body, fullDisk: body.fullDisk && encodeFullDisk(body.fullDisk) }
    default:
      return body
  }
}

function fromGenerated(body: Generated): ColdBody {
  switch (body.kind) {
    case 'ping':
      return { ...body, fullDisk: decodeFullDisk(body.fullDisk) }
    case 'pong':
      for (const clockMs of [body.clockMs, body.wallMs, body.agreedMs]) checkClock(clockMs)
      return { ...body, fullDisk: decodeFullDisk(body.fullDisk) }
    case 'failure':
      return { ...body, code: failureCodes.find((code) => code === body.code) ?? 'internal' }
    default:
      return body
  }
}

const failureCodes = ['epoch', ...errorCodes] as const

function encodeFullDisk({ freeBytes, minFreeBytes, acceptsDeletes }: FullDisk) {
  return { freeBytes: BigInt(freeBytes), minFreeBytes: BigInt(minFreeBytes), acceptsDeletes }
}

function decodeFullDisk(disk: Ping['fullDisk']): FullDisk | null {
  if (disk === undefined) return null
  const { freeBytes, minFreeBytes, acceptsDeletes } = disk
  return { freeBytes: Number(freeBytes), minFreeBytes: Number(minFreeBytes), acceptsDeletes }
}
