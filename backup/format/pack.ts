import { randomBytes } from 'node:crypto'
import { ByteReader, ByteWriter, varintRoom } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { leavesPerPartition, messageBytesMax } from '../../core/limits.ts'
import { leafBytes } from '../../storage/trees/leaf-sums.ts'
import type { Target } from '../target/target.ts'
import { type Envelope, lengthOf } from './envelope.ts'
import type { Leaf } from './rows.ts'

/**
 * A pack is a file of leaves. It is written once and describes itself. Blocks and index are in envelopes.
 *
 *   pack    block* | index | length of the index 4
 *   block   for each leaf: length | rows
 *   index   partitions | for each block: length | partition | count | leaf* | sum*
 */
export interface PackIndex {
  readonly partitions: number
  readonly blocks: readonly BlockEntry[]
}

export interface BlockEntry {
  readonly length: number
  readonly partition: number
  readonly leaves: readonly number[]
  /** `leafBytes` for each leaf. */
  readonly sums: Buffer
}

export interface PackFile {
  readonly name: string
  readonly bytes: number
}

/** A target with the key to its files. */
export interface Archive {
  readonly target: Target
  readonly envelope: Envelope
}

/** The number of the backup that the pack was written for, and a random part. */
export const packNamePattern = /^(\d{6,12})-[0-9a-f]{24}$/
export const packBytesMax = 2 * messageBytesMax
const trailerBytes = 4

/** The number in the name of a pack or manifest. */
export function numberOf(name: string): number {
  return Number.parseInt(name, 10)
}

export function showNumber(number: number): string {
  return String(number).padStart(6, '0')
}

/** Collects the blocks of one pack in memory. */
export class PackBuilder {
  readonly name: string
  /** The size of the blocks that are sealed. */
  bytes = 0
  readonly #envelope: Envelope
  readonly #partitions: number
  readonly #blocks: Promise<{ readonly sealed: Buffer[]; readonly entry: BlockEntry }>[] = []

  constructor(envelope: Envelope, backupNumber: number, partitions: number) {
    this.name = `${showNumber(backupNumber)}-${randomBytes(12).toString('hex')}`
    this.#envelope = envelope
    this.#partitions = partitions
  }

  async add(partition: number, leaves: readonly Leaf[]): Promise<void> {
    const writer = new ByteWriter(
      leaves.reduce((sum, { rows }) => sum + rows.length + varintRoom, 0)
    )
    for (const { rows } of leaves) writer.lengthPrefixed(rows)
    const numbers = leaves.map(({ leaf }) => leaf)
    const sums = Buffer.concat(leaves.map(({ sum }) => sum))
    const place = blockPlace(this.name, this.#blocks.length)
    const block = this.#envelope.seal(place, writer.finish()).then((sealed) => {
      const length = lengthOf(sealed)
      this.bytes += length
      return { sealed, entry: { length, partition, leaves: numbers, sums } }
    })
    this.#blocks.push(block)
    await block
  }

  /** Returns the content of the file, and its index. */
  async finish(): Promise<{ readonly parts: readonly Buffer[]; readonly index: PackIndex }> {
    const blocks = await Promise.all(this.#blocks)
    const index = { partitions: this.#partitions, blocks: blocks.map(({ entry }) => entry) }
    const sealedIndex = await this.#envelope.seal(indexPlace(this.name), encodeIndex(index))
    const trailer = new ByteWriter().uint32(lengthOf(sealedIndex)).finish()
    return { parts: [...blocks.flatMap(({ sealed }) => sealed), ...sealedIndex, trailer], index }
  }
}

/** Reads only the index of a pack. Errors: DecodeError if the pack is missing or damaged. */
export function readIndex({ target, envelope }: Archive, pack: PackFile): Promise<PackIndex> {
  return openIndex(envelope, pack, async (start, length) => {
    const bytes = await target.read(`packs/${pack.name}`, { start, length })
    if (bytes?.length !== length) throw new DecodeError('it is missing or too short')
    return bytes
  })
}

/** Reads all blocks of a pack. Errors, also of `read`: DecodeError if it is missing or damaged. */
export async function readPack({ target, envelope }: Archive, pack: PackFile) {
  const file = await target.read(`packs/${pack.name}`)
  if (file === null) throw new DecodeError('it is missing')
  const index = await openIndex(envelope, { ...pack, bytes: file.length }, async (start, length) =>
    file.subarray(start, start + length)
  )
  let offset = 0
  return index.blocks.map((entry, number) => {
    const sealed = file.subarray(offset, offset + entry.length)
    offset += entry.length
    const read = async () =>
      leavesIn(entry, await envelope.open(blockPlace(pack.name, number), sealed))
    return { ...entry, read }
  })
}

export function sumAt(sums: Buffer, position: number): Buffer {
  return sums.subarray(position * leafBytes, (position + 1) * leafBytes)
}

function leavesIn({ leaves, sums }: BlockEntry, block: Buffer): Leaf[] {
  const reader = new ByteReader(block)
  const found = leaves.map((leaf, i) => ({
    leaf,
    rows: reader.lengthPrefixed(),
    sum: sumAt(sums, i)
  }))
  reader.finish()
  return found
}

async function openIndex(
  envelope: Envelope,
  { name, bytes }: PackFile,
  read: (start: number, length: number) => Promise<Buffer>
): Promise<PackIndex> {
  const end = bytes - trailerBytes
  if (end <= 0 || bytes > packBytesMax) throw new DecodeError(`it has ${bytes} bytes`)
  const length = new ByteReader(await read(end, trailerBytes)).uint32()
  if (length === 0 || length > end) throw new DecodeError('its index cannot be found')
  const index = decodeIndex(await envelope.open(indexPlace(name), await read(end - length, length)))
  if (index.blocks.reduce((sum, block) => sum + block.length, length) === end) return index
  throw new DecodeError('its size does not match its index')
}

function encodeIndex({ partitions, blocks }: PackIndex): Buffer {
  const writer = new ByteWriter().varint(partitions)
  for (const { length, partition, leaves, sums } of blocks) {
    writer.varint(length).varint(partition).varint(leaves.length)
    for (const leaf of leaves) writer.varint(leaf)
    writer.bytes(sums)
  }
  return writer.finish()
}

function decodeIndex(bytes: Buffer): PackIndex {
  const reader = new ByteReader(bytes)
  const below = (limit: number): number => {
    const number = reader.varint()
    if (number >= limit) throw new DecodeError('its index has a number out of range')
    return number
  }
  const partitions = reader.varint()
  const blocks: BlockEntry[] = []
  while (reader.remaining > 0) {
    if (blocks.length === blocksMax) throw new DecodeError('its index has too many blocks')
    const [length, partition] = [reader.varint(), below(partitions)]
    const count = below(leavesPerPartition + 1)
    const leaves = Array.from({ length: count }, () => below(leavesPerPartition))
    blocks.push({ length, partition, leaves, sums: reader.bytes(count * leafBytes) })
  }
  return { partitions, blocks }
}

/** More than fit a pack: a block with one empty value has about 100 bytes. */
const blocksMax = 2 ** 18

const blockPlace = (name: string, number: number) => `packs/${name} ${number}`
const indexPlace = (name: string) => `packs/${name} index`
