import { encodeSealed } from '../rows/row-codec.ts'
import type { Files } from './files.ts'
import { encodeRecord } from './record.ts'

const samples = 256
/** Among the 1,024 sampled bytes of a random value, this many pairs are equal, give or take 45. */
const equalPairsOfRandom = 2046
/** Every read pays for the expansion, so a smaller gain is not kept. */
const compressedShareMax = 7 / 8

const byteCounts = new Uint16Array(256)
const seenWords = new Int32Array(1024)

/**
 * Guesses from a sample, in a few microseconds, whether a value compresses. It does if some bytes are frequent, or if the same
 * four bytes stand in two places. Each sample comes from its own stretch, at an irregular offset that matches no period.
 */
export function mayCompress(value: Buffer): boolean {
  const stretch = Math.floor(value.length / samples)
  byteCounts.fill(0)
  seenWords.fill(0)
  let equalPairs = 0
  for (let i = 0, scatter = 1; i < samples; i++) {
    scatter = (Math.imul(scatter, 1_664_525) + 1_013_904_223) >>> 0
    const word = value.readInt32LE(i * stretch + ((scatter >>> 8) % (stretch - 3)))
    const slot = word & (seenWords.length - 1)
    if (seenWords[slot] === word) return true
    seenWords[slot] = word
    for (let shift = 0; shift < 32; shift += 8) {
      const byte = (word >>> shift) & 0xff
      const count = byteCounts[byte] ?? 0
      byteCounts[byte] = count + 1
      equalPairs += count
    }
  }
  return equalPairs > 1.15 * equalPairsOfRandom
}

/**
 * Returns the record of a value that may compress. It stays as it is if that gains too little, or fails. The checksum is compressed
 * with the value, which costs a copy here and saves one in every read.
 */
export async function compressedRecord(
  files: Files,
  key: Buffer,
  value: Buffer
): Promise<Buffer[]> {
  const body = encodeSealed(key, value)
  const compressed = await files.compress(body).catch(() => body)
  if (compressed.length > body.length * compressedShareMax) return encodeRecord(key, [body])
  return encodeRecord(key, [compressed], body.length)
}
