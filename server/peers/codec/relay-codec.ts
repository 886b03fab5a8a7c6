import { ByteWriter, noBytes } from '../../../core/bytes.ts'
import { membersMax } from '../../../core/limits.ts'
import type { Receiver, Relayed, RelayRequest } from './frames.ts'
import {
  type FieldReader,
  withRoom,
  writeBool,
  writeBytes,
  writeMessage,
  writeString,
  writeUint
} from './wire-format.ts'

// Hand-written like hot-codec.ts, because every write to another region has these two frames.

export function encodeRelay(body: RelayRequest): Buffer {
  const writer = new ByteWriter(128 + body.bucket.length + body.key.length + body.object.length)
  writeBytes(writer, 1, body.bucket)
  writeBytes(writer, 2, body.key)
  writeBytes(writer, 3, body.object)
  writeBool(writer, 4, body.synced)
  for (const { node, hintFor } of body.receivers) {
    const entry = new ByteWriter(32)
    writeString(entry, 1, node)
    writeString(entry, 2, hintFor)
    writeMessage(writer, 5, entry.finish())
  }
  writeUint(writer, 6, body.timeoutMs)
  writeBool(writer, 7, body.awaited)
  writeUint(writer, 8, body.lingerMs)
  return writer.finish()
}

export function decodeRelay(fields: FieldReader): RelayRequest {
  const receivers: Receiver[] = []
  const body = {
    kind: 'relay' as const,
    bucket: noBytes,
    key: noBytes,
    object: noBytes,
    synced: false,
    receivers,
    timeoutMs: 0,
    awaited: false,
    lingerMs: 0
  }
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) body.bucket = fields.bytes()
    else if (field === 2) body.key = fields.bytes()
    else if (field === 3) body.object = fields.bytes()
    else if (field === 4) body.synced = fields.bool()
    else if (field === 5)
      withRoom(receivers, membersMax, 'receivers').push(decodeReceiver(fields.message()))
    else if (field === 6) body.timeoutMs = fields.uint()
    else if (field === 7) body.awaited = fields.bool()
    else if (field === 8) body.lingerMs = fields.uint()
  }
  return body
}

function decodeReceiver(fields: FieldReader): Receiver {
  let node = ''
  let hintFor = ''
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) node = fields.string()
    else if (field === 2) hintFor = fields.string()
  }
  return { node, hintFor }
}

export function encodeRelayed({ stored }: Relayed): Buffer {
  const writer = new ByteWriter(16)
  writeUint(writer, 1, stored)
  return writer.finish()
}

export function decodeRelayed(fields: FieldReader): Relayed {
  let stored = 0
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === 1) stored = fields.uint()
  }
  return { kind: 'relayed', stored }
}
