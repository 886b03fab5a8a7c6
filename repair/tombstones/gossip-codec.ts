// Encodes the `hinted` and `watermarks` fields of report gossip, as described in peer.proto.
import { ByteReader, ByteWriter, noBytes, toHex } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { partitionsMax } from '../../ring/ring-position.ts'
import { type Incarnation, incarnationLength } from '../../storage/versions/version-vector.ts'
import type { HintedDots } from './remote-hints.ts'

/** The maximum number of incarnations in one question about hints. */
export const aboutMax = 256
/** The most watermarks or archives that one message asks for. The receiver asks again for the rest. */
export const wantedMax = 512
/** The most bytes of watermarks, or of archives, in one message. */
export const contentBytesMax = 256 * 1024
const nameBytes = 8
const noName = '00'.repeat(nameBytes)

export function encodeHintedDots(dots: HintedDots | null): Uint8Array {
  if (dots === null) return noBytes
  const writer = new ByteWriter().varint(dots.size)
  for (const [partition, counters] of dots) {
    writer.varint(partition).varint(counters.size)
    for (const [id, counter] of counters) writer.latin1(id).varint(counter)
  }
  return writer.finish()
}

/** Returns null if the peer did not tell which hints it holds. Errors: DecodeError. */
export function decodeHintedDots(bytes: Uint8Array): HintedDots | null {
  if (bytes.length === 0) return null
  const reader = new ByteReader(bytes)
  const dots = new Map<number, ReadonlyMap<Incarnation, number>>()
  for (let left = reader.varint(); left > 0; left--) {
    const partition = reader.varint()
    const length = reader.varint()
    const invalid = () => new DecodeError(`invalid hint counters for partition ${partition}`)
    if (partition >= partitionsMax || dots.has(partition) || length > aboutMax) throw invalid()
    const readEntry = () => [reader.latin1(incarnationLength), reader.varint()] as const
    const counters = new Map(Array.from({ length }, readEntry))
    if (counters.size < length || [...counters.values()].includes(0)) throw invalid()
    dots.set(partition, counters)
  }
  reader.finish()
  return dots
}

/** Run-length encodes the watermark name of each partition. */
export function encodeNames(names: readonly (string | null)[]): Buffer {
  const writer = new ByteWriter(64)
  let start = 0
  names.forEach((name, partition) => {
    if (name === names[partition + 1]) return
    writer.varint(partition + 1 - start).bytes(Buffer.from(name ?? noName, 'hex'))
    start = partition + 1
  })
  return writer.finish()
}

/** Errors: DecodeError. */
export function decodeNames(bytes: Uint8Array, partitions: number): (string | null)[] {
  const names: (string | null)[] = []
  const reader = new ByteReader(bytes)
  while (reader.remaining > 0) {
    const end = names.length + reader.varint()
    const name = toHex(reader.bytes(nameBytes))
    if (end > partitions) throw new DecodeError(`watermarks for more than ${partitions} partitions`)
    while (names.length < end) names.push(name === noName ? null : name)
  }
  return names
}
