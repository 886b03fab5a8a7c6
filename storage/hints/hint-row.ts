import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { indexRowKey, type ObjectNames } from '../rows/key-index.ts'
import {
  hintEntryPrefix,
  hintPrefix,
  kindRange,
  type ObjectKey,
  objectsRange,
  parseObjectKey,
  type RowRange
} from '../rows/keys.ts'
import { decodeObject, encodeObject } from '../versions/object-codec.ts'
import { lacksValue, type Versions } from '../versions/version.ts'

/**
 * Hints sort by target, then by ring position:
 *
 *   h | target length 1 | target | position 8 | bucket length 2 | bucket | key   ->   format 1 | stored 6 | whole object
 *
 * Each hint has an entry in the order of the keys, for listings. Every batch that writes or deletes the hint includes it:
 *
 *   l | target length 1 | target | bucket length 2 | bucket | key                ->   no content
 */

const format = 1

const storedMsMax = 2 ** 48 - 1

export interface HintKey {
  readonly target: string
  readonly key: ObjectKey
}

export interface HintContent {
  /** Wall-clock time of the first write that the target missed. */
  readonly storedMs: number
  readonly versions: Versions
}

export function hintRowKey(target: string, key: ObjectKey): Buffer {
  return Buffer.concat([targetPrefix(target), key.row.subarray(1)])
}

export function hintEntryKey(target: string, names: ObjectNames): Buffer {
  return Buffer.concat([targetPrefix(target, hintEntryPrefix), indexRowKey(names).subarray(1)])
}

export function parseHintRowKey(row: Uint8Array): HintKey {
  const reader = new ByteReader(row)
  checkInput(reader.uint8() === hintPrefix, 'not the key of a hint')
  const target = reader.bytes(reader.uint8()).toString('utf8')
  const objectRow = Buffer.concat([objectsRange.from, reader.bytes(reader.remaining)])
  return { target, key: parseObjectKey(objectRow) }
}

export function isHintRowKey(row: Uint8Array): boolean {
  return row[0] === hintPrefix
}

export const allHints = kindRange(hintPrefix)

export function hintsOf(target: string): RowRange {
  return { from: targetPrefix(target), to: afterTarget(target) }
}

/** The target's hints for a range of objects. */
export function hintsWithin(target: string, { from, to }: RowRange): RowRange {
  const prefix = targetPrefix(target)
  // The last partition ends at a bare prefix.
  const end = to.length > 1 ? Buffer.concat([prefix, to.subarray(1)]) : afterTarget(target)
  return { from: Buffer.concat([prefix, from.subarray(1)]), to: end }
}

/** Returns the key at which the hints of the next target begin. */
export function afterTarget(target: string): Buffer {
  const to = targetPrefix(target)
  // UTF-8 has no byte 0xff, so this cannot overflow.
  to[to.length - 1] = (to.at(-1) ?? 0) + 1
  return to
}

export function encodeHint({ storedMs, versions }: HintContent): Buffer {
  const object = encodeObject(versions, 'whole')
  const writer = new ByteWriter(7 + object.length)
  return writer.uint8(format).uint48(toStoredMs(storedMs)).bytes(object).finish()
}

/** Clamps a time to the range that a row can store. */
export function toStoredMs(nowMs: number): number {
  return Math.min(storedMsMax, Math.max(0, Math.floor(nowMs)))
}

export function decodeHint(bytes: Uint8Array): HintContent {
  const reader = new ByteReader(bytes)
  reader.expectFormat('hint', format)
  const storedMs = reader.uint48()
  const versions = decodeObject(reader.bytes(reader.remaining))
  if (versions.length === 0) throw new DecodeError('a hint without versions')
  checkInput(!versions.some(lacksValue), 'a hint that lacks a value')
  return { storedMs, versions }
}

function targetPrefix(target: string, kind = hintPrefix): Buffer {
  const id = Buffer.from(target)
  if (id.length === 0 || id.length > 255) {
    throw new DecodeError(`a target of ${id.length} bytes, expected 1 to 255`)
  }
  return Buffer.concat([Buffer.of(kind, id.length), id])
}
