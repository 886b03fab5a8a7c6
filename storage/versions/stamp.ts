/**
 * A forwarded write may reach several coordinators, and all of them must store the same version. So one replica first
 * *stamps* the write, which stores nothing, and every attempt carries that stamp (docs/internals/requests.md#stamped-writes).
 */

import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { decodeDots, encodeDots } from './dots-codec.ts'
import { decodeTimestamp, encodeTimestamp, timeMsMax } from './timestamp.ts'
import type { Version } from './version.ts'
import { type Dot, decodeDot, decodeVector, encodeDot, encodeVector } from './version-vector.ts'

/** The parts of a version that do not come from the client. */
type VersionStamp = Pick<Version, 'dot' | 'causalContext' | 'timeMs' | 'expiresAtMs'>

export interface WriteStamp {
  /** One for the value of the write, and one for each of its further values. */
  readonly versions: readonly VersionStamp[]
  /**
   * The siblings that the write leaves in place. Its causal context covers the versions that they have superseded, so
   * only a row that knows them may store it.
   */
  readonly unseen: readonly Dot[]
}

export function encodeStamp({ versions, unseen }: WriteStamp): Buffer {
  const writer = new ByteWriter().lengthPrefixed(encodeDots(unseen))
  for (const { dot, causalContext, timeMs, expiresAtMs } of versions) {
    encodeDot(writer, dot)
    encodeVector(writer, causalContext)
    encodeTimestamp(writer, timeMs)
    writer.varint(expiresAtMs)
  }
  return writer.finish()
}

/** Decodes the stamp of a write with `count` values. Errors: DecodeError. */
export function decodeStamp(bytes: Uint8Array, count: number): WriteStamp {
  const reader = new ByteReader(bytes)
  const unseen = decodeDots(reader.lengthPrefixed())
  const versions = Array.from({ length: count }, () => ({
    dot: decodeDot(reader),
    causalContext: decodeVector(reader),
    timeMs: decodeTimestamp(reader),
    expiresAtMs: reader.varint()
  }))
  reader.finish()
  checkInput(
    !versions.some(({ expiresAtMs }) => expiresAtMs > timeMsMax),
    'a stamp with an expiry that is out of range'
  )
  return { versions, unseen }
}
