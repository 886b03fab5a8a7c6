import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { create, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { DecodeError, messageOf } from '../../../core/errors.ts'
import { batchFramesMax, linkMessageBytesMax, messageBytesMax } from '../../../core/limits.ts'
import { decodeMessage, type FieldLimits } from '../../../core/protobuf.ts'
import { LinkMessageSchema, type Piece } from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { type DecodedFrame, decodeFrame, type EncodedFrame } from './frame-codec.ts'

// After the handshake, a message of a link is a batch of small frames or one piece of a large frame. Either may be
// compressed.

/** The smallest message that is compressed. A smaller one rarely saves more than the zstd header costs. */
const compressedBytesMin = 128
/** The data of a piece. It leaves room for the other fields of its message. */
const pieceBytes = linkMessageBytesMax - 256
const zstdWindowLogMax = 21

const linkMessageLimits: FieldLimits = new Map([
  [LinkMessageSchema.field.frames, batchFramesMax],
  [LinkMessageSchema.field.attachments, batchFramesMax],
  [LinkMessageSchema.field.piece, 1],
  [LinkMessageSchema.field.compressed, 1]
])

function encodeLinkMessage(fields: MessageInitShape<typeof LinkMessageSchema>): Uint8Array {
  return toBinary(LinkMessageSchema, create(LinkMessageSchema, fields))
}

/** Returns one message with all the frames. */
export function encodeBatch(frames: readonly EncodedFrame[]): Uint8Array {
  const attachments = frames.map(({ attachment }) => attachment)
  return encodeLinkMessage({
    frames: frames.map(({ message }) => message),
    attachments: attachments.some(({ length }) => length > 0) ? attachments : []
  })
}

/** Yields the messages of a large frame one at a time, so that the sender never holds a second copy of the frame. */
export function* encodePieces(frame: EncodedFrame): Generator<Uint8Array, void> {
  const lengths = { totalBytes: frame.bytes, attachmentBytes: frame.attachment.length }
  let offset = 0
  for (const part of [frame.message, frame.attachment]) {
    for (let start = 0; start < part.length; start += pieceBytes) {
      const data = part.subarray(start, start + pieceBytes)
      yield encodeLinkMessage({ piece: { ...lengths, offset, data } })
      offset += data.length
    }
  }
}

/** Wraps a message in a compressed one, or returns it unchanged if that would not be shorter. */
export function compressMessage(message: Uint8Array): Uint8Array {
  if (message.length < compressedBytesMin) return message
  const compressed = zstdCompressSync(message, {
    chunkSize: message.length,
    pledgedSrcSize: message.length,
    params: { [constants.ZSTD_c_compressionLevel]: 1 }
  })
  const wrapped = encodeLinkMessage({ compressed })
  return wrapped.length < message.length ? wrapped : message
}

function decompress(compressed: Uint8Array): Uint8Array {
  try {
    return zstdDecompressSync(compressed, {
      maxOutputLength: linkMessageBytesMax,
      params: { [constants.ZSTD_d_windowLogMax]: zstdWindowLogMax }
    })
  } catch (thrown) {
    throw new DecodeError(`a compressed message cannot be inflated: ${messageOf(thrown)}`)
  }
}

/** Decodes the messages that arrive on one connection, and joins the pieces of large frames. */
export class LinkDecoder {
  /** The large frame whose pieces are arriving. */
  #partial: { readonly buffer: Buffer; filled: number } | null = null

  /**
   * Returns the frames that this message completes.
   *
   * Errors: DecodeError if the message is malformed or exceeds a limit.
   */
  decode(bytes: Uint8Array): DecodedFrame[] {
    let message = decodeMessage(LinkMessageSchema, bytes, linkMessageLimits)
    if (message.compressed.length > 0) {
      message = decodeMessage(LinkMessageSchema, decompress(message.compressed), linkMessageLimits)
    }
    if (message.piece !== undefined) return this.#join(message.piece)
    this.#partial = null
    return message.frames.map((frame, at) => decodeFrame(frame, message.attachments[at]))
  }

  /** Like `decode`, but a malformed message ends the link and has no frames. */
  decodeOrHangUp(bytes: Uint8Array, hangUp: (reason: string) => void): DecodedFrame[] {
    try {
      return this.decode(bytes)
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown
      hangUp(`malformed message: ${thrown.message}`)
      return []
    }
  }

  /** A frame that lacks a piece is dropped without an error, because the sender may give it up between two pieces. */
  #join({ totalBytes, attachmentBytes, offset, data }: Piece): DecodedFrame[] {
    if (
      totalBytes > messageBytesMax ||
      Math.max(offset + data.length, attachmentBytes) > totalBytes
    ) {
      throw new DecodeError(`a piece lies outside its frame of ${totalBytes} bytes`)
    }
    const partial =
      offset === 0 ? { buffer: Buffer.allocUnsafeSlow(totalBytes), filled: 0 } : this.#partial
    this.#partial = null
    if (partial?.filled !== offset || partial.buffer.length !== totalBytes) return []
    partial.buffer.set(data, offset)
    partial.filled += data.length
    if (partial.filled < totalBytes) {
      this.#partial = partial
      return []
    }
    const boundary = totalBytes - attachmentBytes
    return [decodeFrame(partial.buffer.subarray(0, boundary), partial.buffer.subarray(boundary))]
  }
}
