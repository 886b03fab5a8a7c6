/** Compresses and decompresses with Zstandard. Only a small content is handled on the event loop. */

import { promisify } from 'node:util'
import {
  constants,
  zstdCompress,
  zstdCompressSync,
  zstdDecompress,
  zstdDecompressSync
} from 'node:zlib'
import { DecodeError } from '../../core/errors.ts'
import { kibi, mebi } from '../../core/limits.ts'
import { showSize } from '../../core/wording.ts'

/** The largest output chunk. The default of 16 KiB would return to the event loop for every few rows. */
const chunkBytesMax = 2 * mebi
/** This much takes under a millisecond. The simulator relies on it, because it cannot wait for another thread. */
const smallBytesMax = 128 * kibi
const params = { [constants.ZSTD_c_compressionLevel]: 1 }

export async function compress(content: Uint8Array): Promise<Buffer> {
  const chunkSize = Math.min(chunkBytesMax, content.length + 1024)
  const run = content.length <= smallBytesMax ? zstdCompressSync : promisify(zstdCompress)
  return run(content, { chunkSize, params, pledgedSrcSize: content.length })
}

/** Decompresses a frame. Errors: DecodeError, also if the content has more than `bytesMax` bytes. */
export async function decompress(frame: Uint8Array, bytesMax: number): Promise<Buffer> {
  const chunkSize = Math.min(chunkBytesMax, 2 * frame.length + 1024)
  try {
    const maxOutputLength = Math.min(bytesMax, smallBytesMax)
    if (frame.length <= smallBytesMax)
      return zstdDecompressSync(frame, { chunkSize, maxOutputLength })
  } catch {
    // The content is large or damaged, and the next attempt tells which.
  }
  return promisify(zstdDecompress)(frame, { chunkSize, maxOutputLength: bytesMax }).catch(() => {
    throw new DecodeError(`it cannot be decompressed to at most ${showSize(bytesMax)}`)
  })
}
