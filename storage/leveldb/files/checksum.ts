import { crc32c } from 'node:zlib'
import { DecodeError, messageOf } from '../../../core/errors.ts'

const maskDelta = 0xa282ead8

/** The checksum that LevelDB stores with a block or a record: a CRC-32C, rotated and offset. */
export function levelChecksum(bytes: Buffer): number {
  const crc = crc32c(bytes)
  return (((crc >>> 15) | (crc << 17)) + maskDelta) >>> 0
}

/** Returns an error in the wording of LevelDB, so that `areFilesDamaged` recognises it. */
export function corruption(path: string, reason: string): Error {
  return new Error(`Corruption: ${path}: ${reason}`)
}

/** Rethrows the failure of a read, as a corruption if the file is malformed, missing or on a bad sector. */
export function rethrowAsCorruption(path: string, thrown: unknown): never {
  const isDamaged = thrown instanceof DecodeError || ['ENOENT', 'EIO'].includes(Object(thrown).code)
  throw isDamaged ? corruption(path, messageOf(thrown)) : thrown
}
