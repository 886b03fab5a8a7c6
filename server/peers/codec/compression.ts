import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { ByteWriter, varintRoom } from '../../../core/bytes.ts'
import { DecodeError, messageOf } from '../../../core/errors.ts'
import { FieldReader, lengthOfMessage, writeMessage } from './wire-format.ts'

const compressedField = 50
/** The smallest message that is compressed. A smaller one rarely saves more than the zstd frame costs. */
const compressedBytesMin = 128
const inflatedBytesLog = 21
/**
 * The largest message that is compressed. It bounds the pause of the sender, and the memory that a peer can claim with
 * a small message.
 */
export const inflatedBytesMax = 2 ** inflatedBytesLog

/** Wraps a LinkMessage in a compressed one, or returns it unchanged if that would not be shorter. */
export function compressMessage(message: Buffer): Buffer {
  if (message.length < compressedBytesMin || message.length > inflatedBytesMax) return message
  const compressed = zstdCompressSync(message, {
    chunkSize: message.length,
    pledgedSrcSize: message.length,
    params: { [constants.ZSTD_c_compressionLevel]: 1 }
  })
  const length = lengthOfMessage(compressedField, compressed.length)
  if (length >= message.length) return message
  const writer = new ByteWriter(length + varintRoom)
  writeMessage(writer, compressedField, compressed)
  return writer.finish()
}

/**
 * Unwraps a compressed LinkMessage, once, and returns any other unchanged.
 *
 * Errors: DecodeError if it is malformed or inflates beyond `inflatedBytesMax`.
 */
export function inflateMessage(message: Uint8Array): Uint8Array {
  const fields = new FieldReader(message)
  if (fields.next() !== compressedField) return message
  const compressed = fields.bytes()
  if (fields.next() !== 0) throw new DecodeError('a compressed message has further fields')
  try {
    return zstdDecompressSync(compressed, {
      maxOutputLength: inflatedBytesMax,
      params: { [constants.ZSTD_d_windowLogMax]: inflatedBytesLog }
    })
  } catch (thrown) {
    throw new DecodeError(`a compressed message cannot be inflated: ${messageOf(thrown)}`)
  }
}
