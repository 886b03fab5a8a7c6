/** Zstandard, off the event loop. */
import { promisify } from 'node:util'
import { constants, zstdCompress, zstdDecompress } from 'node:zlib'
import { DecodeError } from '../../core/errors.ts'
import { messageBytesMax } from '../../core/limits.ts'

/** The default of 16 KiB would return to the event loop for every few rows. */
const chunkBytesMax = 2 * 1024 * 1024
const params = { [constants.ZSTD_c_compressionLevel]: 1 }

export function compress(content: Uint8Array): Promise<Buffer> {
  const chunkSize = Math.min(chunkBytesMax, content.length + 1024)
  return promisify(zstdCompress)(content, { chunkSize, params, pledgedSrcSize: content.length })
}

/** Errors: DecodeError. */
export function decompress(frame: Uint8Array): Promise<Buffer> {
  const chunkSize = Math.min(chunkBytesMax, 2 * frame.length + 1024)
  return promisify(zstdDecompress)(frame, { chunkSize, maxOutputLength: messageBytesMax }).catch(
    () => {
      throw new DecodeError('it cannot be decompressed')
    }
  )
}
