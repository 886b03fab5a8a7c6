/** Compresses and decompresses with Zstandard, off the event loop. */

import { promisify } from 'node:util'
import { constants, zstdCompress, zstdDecompress } from 'node:zlib'
import { DecodeError } from '../../core/errors.ts'
import { mebi } from '../../core/limits.ts'
import { showSize } from '../../core/wording.ts'

/** The largest output chunk. The default of 16 KiB would return to the event loop for every few rows. */
const chunkBytesMax = 2 * mebi
const params = { [constants.ZSTD_c_compressionLevel]: 1 }

export function compress(content: Uint8Array): Promise<Buffer> {
  const chunkSize = Math.min(chunkBytesMax, content.length + 1024)
  return promisify(zstdCompress)(content, { chunkSize, params, pledgedSrcSize: content.length })
}

/** Decompresses a frame. Errors: DecodeError, also if the content has more than `bytesMax` bytes. */
export function decompress(frame: Uint8Array, bytesMax: number): Promise<Buffer> {
  const chunkSize = Math.min(chunkBytesMax, 2 * frame.length + 1024)
  return promisify(zstdDecompress)(frame, { chunkSize, maxOutputLength: bytesMax }).catch(() => {
    throw new DecodeError(`it cannot be decompressed to at most ${showSize(bytesMax)}`)
  })
}
