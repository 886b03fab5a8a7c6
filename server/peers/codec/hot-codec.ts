import { ByteWriter, noBytes } from '../../../core/bytes.ts'
import { metaEntriesMax, siblingsCeiling } from '../../../core/limits.ts'
import type { Sibling } from '../../../storage/versions/apply-write.ts'
import type { Meta } from '../../../storage/versions/version.ts'
import { decodeColdBody, encodeColdBody } from './cold-codec.ts'
import { decodeFlatBody, encodeFlatBody } from './flat-codec.ts'
import type {
  Acknowledged,
  Coordinated,
  CoordinateRequest,
  ReadReply,
  ReadRequest,
  ReplicateRequest,
  Request,
  Response
} from './frames.ts'
import { decodeRelay, decodeRelayed, encodeRelay, encodeRelayed } from './relay-codec.ts'
import {
  type FieldReader,
  lengthOfBool,
  lengthOfBytes,
  withRoom,
  writeBool,
  writeBytes,
  writeMessage,
  writeString,
  writeUint
} from './wire-format.ts'

// Hand-written protobuf for the frames of every put and get. The generated code takes longer to encode a small message
// than LevelDB takes to read a row. A test compares each encoder with the generated code, byte for byte.

type BodyKind = (Request | Response)['kind']

export function encodeBody(body: Request | Response): Uint8Array {
  switch (body.kind) {
    case 'read':
      return encodeRead(body)
    case 'readReply':
      return encodeReadReply(body)
    case 'replicate':
      return encodeReplicate(body)
    case 'relay':
      return encodeRelay(body)
    case 'relayed':
      return encodeRelayed(body)
    case 'acknowledged':
      return body.quarantined.length === 0 ? noBytes : encodeAcknowledged(body)
    case 'coordinate':
      return encodeCoordinate(body)
    case 'coordinated':
      return encodeCoordinated(body)
    case 'antiEntropy':
    case 'antiEntropyReply':
      return body.payload
    case 'propose':
    case 'proposed':
    case 'readAccepted':
    case 'accept':
    case 'vote':
      return encodeFlatBody(body)
    default:
      return encodeColdBody(body)
  }
}

/** Decodes the body field at which `frame` is positioned. */
export function decodeBody(kind: BodyKind, frame: FieldReader): Request | Response {
  switch (kind) {
    case 'read':
      return decodeRead(frame.message())
    case 'readReply':
      return decodeReadReply(frame.message())
    case 'replicate':
      return decodeReplicate(frame.message())
    case 'relay':
      return decodeRelay(frame.message())
    case 'relayed':
      return decodeRelayed(frame.message())
    case 'acknowledged':
      return decodeAcknowledged(frame.message())
    case 'coordinate':
      return decodeCoordinate(frame.message())
    case 'coordinated':
      return decodeCoordinated(frame.message())
    case 'antiEntropy':
    case 'antiEntropyReply':
      return { kind, payload: frame.bytes() }
    case 'propose':
    case 'proposed':
    case 'readAccepted':
    case 'accept':
    case 'vote':
      return decodeFlatBody(kind, frame.message())
    default:
      return decodeColdBody(kind, frame.bytes())
  }
}

const acknowledged: Acknowledged = { kind: 'acknowledged', quarantined: noBytes }

function encodeAcknowledged({ quarantined }: Acknowledged): Buffer {
  const writer = new ByteWriter(16 + quarantined.length)
  writeBytes(writer, 1, quarantined)
  return writer.finish()
}

function decodeAcknowledged(fields: FieldReader): Acknowledged {
  let quarantined = noBytes
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) quarantined = fields.bytes()
  }
  return quarantined.length === 0 ? acknowledged : { kind: 'acknowledged', quarantined }
}

function encodeRead(body: ReadRequest): Buffer {
  const writer = new ByteWriter(32 + body.bucket.length + body.key.length)
  writeBytes(writer, 1, body.bucket)
  writeBytes(writer, 2, body.key)
  writeBytes(writer, 3, body.objectHash)
  writeBool(writer, 4, body.fallback)
  writeUint(writer, 5, body.reservedBytes)
  writeUint(writer, 6, body.waitMs)
  return writer.finish()
}

function decodeRead(fields: FieldReader): ReadRequest {
  const body = {
    kind: 'read' as const,
    bucket: noBytes,
    key: noBytes,
    objectHash: noBytes,
    fallback: false,
    reservedBytes: 0,
    waitMs: 0
  }
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) body.bucket = fields.bytes()
    else if (field === 2) body.key = fields.bytes()
    else if (field === 3) body.objectHash = fields.bytes()
    else if (field === 4) body.fallback = fields.bool()
    else if (field === 5) body.reservedBytes = fields.uint()
    else if (field === 6) body.waitMs = fields.uint()
  }
  return body
}

function encodeReadReply(body: ReadReply): Buffer {
  const writer = new ByteWriter(48 + body.object.length + body.watermark.length)
  writeBool(writer, 1, body.same)
  writeBytes(writer, 2, body.object)
  writeUint(writer, 3, body.withheldBytes)
  writeBool(writer, 4, body.damaged)
  writeBytes(writer, 5, body.watermark)
  writeBool(writer, 6, body.mayLackWrites)
  return writer.finish()
}

function decodeReadReply(fields: FieldReader): ReadReply {
  let same = false
  let object: Buffer = noBytes
  let withheldBytes = 0
  let damaged = false
  let watermark = noBytes
  let mayLackWrites = false
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) same = fields.bool()
    else if (field === 2) object = fields.bytes()
    else if (field === 3) withheldBytes = fields.uint()
    else if (field === 4) damaged = fields.bool()
    else if (field === 5) watermark = fields.bytes()
    else if (field === 6) mayLackWrites = fields.bool()
  }
  return { kind: 'readReply', same, object, withheldBytes, damaged, watermark, mayLackWrites }
}

function encodeReplicate(body: ReplicateRequest): Buffer {
  const { bucket, key, object, synced, sender } = body
  const bytes = lengthOfBytes(1, bucket) + lengthOfBytes(2, key) + lengthOfBytes(3, object)
  const writer = new ByteWriter(
    bytes + lengthOfBool(4, synced) + (sender === '' ? 0 : 16 + sender.length)
  )
  writeBytes(writer, 1, bucket)
  writeBytes(writer, 2, key)
  writeBytes(writer, 3, object)
  writeBool(writer, 4, synced)
  writeString(writer, 50, sender)
  return writer.finish()
}

function decodeReplicate(fields: FieldReader): ReplicateRequest {
  let bucket: Buffer = noBytes
  let key: Buffer = noBytes
  let object: Buffer = noBytes
  let synced = false
  let sender = ''
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) bucket = fields.bytes()
    else if (field === 2) key = fields.bytes()
    else if (field === 3) object = fields.bytes()
    else if (field === 4) synced = fields.bool()
    else if (field === 50) sender = fields.string()
  }
  return { kind: 'replicate', bucket, key, object, synced, sender }
}

function encodeCoordinate(body: CoordinateRequest): Buffer {
  const writer = new ByteWriter(160 + body.key.length + body.value.length)
  writeBytes(writer, 1, body.bucket)
  writeBytes(writer, 2, body.key)
  writeBool(writer, 3, body.tombstone)
  writeBytes(writer, 4, body.value)
  writeString(writer, 5, body.contentType)
  writeMeta(writer, 6, body.meta)
  writeUint(writer, 7, body.ttlMs)
  writeBytes(writer, 8, body.context)
  writeBool(writer, 10, body.coversAllHeld)
  writeString(writer, 11, body.writeQuorum)
  writeUint(writer, 12, body.timeoutMs)
  writeBool(writer, 13, body.returnObject)
  writeBool(writer, 14, body.strict)
  writeBool(writer, 15, body.asFallback)
  writeString(writer, 16, body.localRegion)
  writeUint(writer, 17, body.notAfterMs)
  writeBool(writer, 18, body.headsOnly)
  writeBytes(writer, 19, body.stamp)
  writeBool(writer, 20, body.onlyStamp)
  writeUint(writer, 90, body.expiresAtMs)
  for (const sibling of body.siblings) writeMessage(writer, 91, encodeSibling(sibling))
  writeBytes(writer, 92, body.patch)
  return writer.finish()
}

function encodeSibling({ value, contentType, meta, expiresAtMs }: Sibling): Buffer {
  const writer = new ByteWriter(128 + value.length)
  writeBytes(writer, 1, value)
  writeString(writer, 2, contentType)
  writeMeta(writer, 3, meta)
  writeUint(writer, 4, expiresAtMs)
  return writer.finish()
}

function writeMeta(writer: ByteWriter, field: number, meta: Meta): void {
  for (const [name, value] of meta) {
    const entry = new ByteWriter(64)
    writeString(entry, 1, name)
    writeString(entry, 2, value)
    writeMessage(writer, field, entry.finish())
  }
}

function decodeCoordinate(fields: FieldReader): CoordinateRequest {
  const meta: (readonly [string, string])[] = []
  const siblings: Sibling[] = []
  const body = {
    kind: 'coordinate' as const,
    bucket: noBytes,
    key: noBytes,
    tombstone: false,
    value: noBytes,
    contentType: '',
    meta,
    ttlMs: 0,
    context: noBytes,
    coversAllHeld: false,
    writeQuorum: '',
    timeoutMs: 0,
    returnObject: false,
    strict: false,
    asFallback: false,
    localRegion: '',
    notAfterMs: 0,
    stamp: noBytes,
    onlyStamp: false,
    headsOnly: false,
    expiresAtMs: 0,
    siblings,
    patch: noBytes
  }
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) body.bucket = fields.bytes()
    else if (field === 2) body.key = fields.bytes()
    else if (field === 3) body.tombstone = fields.bool()
    else if (field === 4) body.value = fields.bytes()
    else if (field === 5) body.contentType = fields.string()
    else if (field === 6)
      withRoom(meta, metaEntriesMax, 'meta entries').push(decodeMeta(fields.message()))
    else if (field === 7) body.ttlMs = fields.uint()
    else if (field === 8) body.context = fields.bytes()
    else if (field === 10) body.coversAllHeld = fields.bool()
    else if (field === 11) body.writeQuorum = fields.string()
    else if (field === 12) body.timeoutMs = fields.uint()
    else if (field === 13) body.returnObject = fields.bool()
    else if (field === 14) body.strict = fields.bool()
    else if (field === 15) body.asFallback = fields.bool()
    else if (field === 16) body.localRegion = fields.string()
    else if (field === 17) body.notAfterMs = fields.uint()
    else if (field === 18) body.headsOnly = fields.bool()
    else if (field === 19) body.stamp = fields.bytes()
    else if (field === 20) body.onlyStamp = fields.bool()
    else if (field === 90) body.expiresAtMs = fields.uint()
    else if (field === 92) body.patch = fields.bytes()
    else if (field === 91)
      withRoom(siblings, siblingsCeiling, 'siblings').push(decodeSibling(fields.message()))
  }
  return body
}

function decodeSibling(fields: FieldReader): Sibling {
  const meta: (readonly [string, string])[] = []
  const sibling = { value: noBytes, contentType: '', meta, expiresAtMs: 0 }
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) sibling.value = fields.bytes()
    else if (field === 2) sibling.contentType = fields.string()
    else if (field === 3)
      withRoom(meta, metaEntriesMax, 'meta entries').push(decodeMeta(fields.message()))
    else if (field === 4) sibling.expiresAtMs = fields.uint()
  }
  return sibling
}

function decodeMeta(fields: FieldReader): readonly [string, string] {
  let name = ''
  let value = ''
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) name = fields.string()
    else if (field === 2) value = fields.string()
  }
  return [name, value]
}

function encodeCoordinated(body: Coordinated): Buffer {
  const writer = new ByteWriter(128 + body.context.length + body.object.length)
  writeBytes(writer, 1, body.context)
  writeBytes(writer, 3, body.contentHash)
  writeUint(writer, 4, body.answered)
  writeUint(writer, 5, body.asked)
  writeBytes(writer, 6, body.object)
  writeUint(writer, 7, body.hinted)
  writeBool(writer, 8, body.headsOnly)
  writeUint(writer, 9, body.expiresAtMs)
  writeBytes(writer, 10, body.stamp)
  return writer.finish()
}

function decodeCoordinated(fields: FieldReader): Coordinated {
  const body = {
    kind: 'coordinated' as const,
    context: noBytes,
    contentHash: noBytes,
    answered: 0,
    asked: 0,
    object: noBytes,
    hinted: 0,
    headsOnly: false,
    expiresAtMs: 0,
    stamp: noBytes
  }
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) body.context = fields.bytes()
    else if (field === 3) body.contentHash = fields.bytes()
    else if (field === 4) body.answered = fields.uint()
    else if (field === 5) body.asked = fields.uint()
    else if (field === 6) body.object = fields.bytes()
    else if (field === 7) body.hinted = fields.uint()
    else if (field === 8) body.headsOnly = fields.bool()
    else if (field === 9) body.expiresAtMs = fields.uint()
    else if (field === 10) body.stamp = fields.bytes()
  }
  return body
}
