import { ByteReader, ByteWriter, ownBytes } from '../../core/bytes.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { chunkedBytesMax, leavesPerPartition, mebi } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { leafBytes } from '../../storage/merkle/leaf-sums.ts'
import { type Archive, showNumber } from './archive.ts'
import { type Block, type Leaf, leavesIn } from './block.ts'
import { compress, decompress } from './compression.ts'
import type { Envelope } from './encryption.ts'

/**
 * A pack is a file of leaves. It is written once and describes itself. Blocks and index are in envelopes.
 *
 *   pack    block* | index | length of the index 4
 *   block   row*
 *   index   partitions | for each block: length | partition | count | leaf* | sum*
 */
export interface PackIndex {
  readonly partitions: number
  readonly blocks: readonly BlockEntry[]
}

/** What the index says about one block. `length` is the block's size in the pack, in bytes. */
export interface BlockEntry extends Omit<Block, 'frame'> {
  readonly length: number
  readonly partition: number
}

/** A block of a pack that has been fetched from the target. */
interface FetchedEntry extends BlockEntry {
  /** Decrypts and decompresses the block. Errors: DecodeError if it is damaged. */
  read(): Promise<Leaf[]>
}

/** The name and the size of a pack, as a manifest lists it. */
export interface PackFile {
  readonly name: string
  readonly bytes: number
}

/** A pack's name consists of the number of the backup that it was written for, and a random part. */
export const packNamePattern = /^(\d{6,12})-[0-9a-f]{24}$/
export const packBytesMax = 2 * chunkedBytesMax
const trailerBytes = 4
/** A pack is closed when its index reaches one of these sizes. */
const blocksMax = 2 ** 14
const leavesMax = 2 ** 17
/** The largest index. It has room for that many leaves and blocks, compressed or not. */
const indexBytesMax = 4 * mebi

/** Collects the blocks of one pack in memory. */
export class PackBuilder {
  readonly name: string
  readonly index: { readonly partitions: number; readonly blocks: BlockEntry[] }
  readonly #content: ByteWriter
  readonly #envelope: Envelope
  #leaves = 0

  /** A pack that outgrows `expectedBytes` is copied into a buffer of twice its size. */
  constructor(
    { envelope, ports }: Archive,
    backupNumber: number,
    partitions: number,
    expectedBytes: number
  ) {
    this.#content = new ByteWriter(expectedBytes)
    this.name = `${showNumber(backupNumber)}-${ports.random.bytes(12).toHex()}`
    this.index = { partitions, blocks: [] }
    this.#envelope = envelope
  }

  get bytes(): number {
    return this.#content.length
  }

  get isIndexFull(): boolean {
    return this.index.blocks.length >= blocksMax || this.#leaves >= leavesMax
  }

  /** Seals a block, and appends it to the pack and to the index. */
  add(partition: number, { leaves, sums, frame }: Block): void {
    const { blocks } = this.index
    const length = this.#append(blockPlace(this.name, blocks.length), frame)
    // A view of the sums would keep the peer's whole message alive.
    blocks.push({ length, partition, leaves, sums: ownBytes(sums) })
    this.#leaves += leaves.length
  }

  /** Appends the index, and returns the content of the file. */
  async finish(): Promise<Buffer> {
    const length = this.#append(indexPlace(this.name), await compress(encodeIndex(this.index)))
    return this.#content.uint32(length).finish()
  }

  /** Seals a frame and appends it to the pack. Returns the size of the sealed part. */
  #append(place: string, frame: Uint8Array): number {
    const start = this.#content.length
    return this.#envelope.seal(place, frame, this.#content).length - start
  }
}

/** Reads only the index of a pack. Errors: DecodeError if the pack is missing or damaged. */
export function readIndex({ target, envelope }: Archive, pack: PackFile): Promise<PackIndex> {
  return openIndex(envelope, pack, async (start, length) => {
    const bytes = await target.read(`packs/${pack.name}`, { start, length })
    checkInput(bytes?.length === length, 'it is missing or too short')
    return bytes
  })
}

/** Reads one block, which begins at `start` in its pack. Errors: DecodeError if it is missing or damaged. */
export async function readBlock(
  { target, envelope }: Archive,
  { name }: PackFile,
  { entry, number, start }: { entry: BlockEntry; number: number; start: number }
): Promise<Leaf[]> {
  const sealed = await target.read(`packs/${name}`, { start, length: Math.max(1, entry.length) })
  checkInput(sealed?.length === entry.length, 'it is missing or too short')
  return leavesIn({ ...entry, frame: envelope.open(blockPlace(name, number), sealed) })
}

/** Fetches a whole pack, and returns its blocks. Errors: DecodeError if the pack is missing or its index is damaged. */
export async function readPack(
  { target, envelope }: Archive,
  pack: PackFile
): Promise<FetchedEntry[]> {
  const file = await target.read(`packs/${pack.name}`, { start: 0, length: pack.bytes + 1 })
  checkInput(file !== null, 'it is missing')
  checkInput(file.length === pack.bytes, 'its size has changed')
  const index = await openIndex(envelope, pack, async (start, length) =>
    file.subarray(start, start + length)
  )
  let offset = 0
  return index.blocks.map((entry, number) => {
    const sealed = file.subarray(offset, offset + entry.length)
    offset += entry.length
    const read = async () =>
      leavesIn({ ...entry, frame: envelope.open(blockPlace(pack.name, number), sealed) })
    return { ...entry, read }
  })
}

/** Finds the index through the trailer, and checks it against the size of the pack. `read` returns a range of the file. */
async function openIndex(
  envelope: Envelope,
  { name, bytes }: PackFile,
  read: (start: number, length: number) => Promise<Buffer>
): Promise<PackIndex> {
  const end = bytes - trailerBytes
  if (end <= 0 || bytes > packBytesMax) throw new DecodeError(`it has ${bytes} bytes`)
  const length = new ByteReader(await read(end, trailerBytes)).uint32()
  checkInput(length > 0 && length <= Math.min(end, indexBytesMax), 'its index cannot be found')
  const frame = envelope.open(indexPlace(name), await read(end - length, length))
  const index = decodeIndex(await decompress(frame, indexBytesMax))
  const blockBytes = sumOf(index.blocks, (block) => block.length)
  checkInput(blockBytes + length === end, 'its size does not match its index')
  return index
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
  const readBelow = (limit: number): number => {
    const number = reader.varint()
    checkInput(number < limit, 'its index has a number out of range')
    return number
  }
  const partitions = reader.varint()
  const blocks: BlockEntry[] = []
  while (reader.remaining > 0) {
    checkInput(blocks.length < blocksMax, 'its index has too many blocks')
    const length = reader.varint()
    const partition = readBelow(partitions)
    const leaves = reader.list(() => readBelow(leavesPerPartition), leavesPerPartition)
    blocks.push({ length, partition, leaves, sums: reader.bytes(leaves.length * leafBytes) })
  }
  return { partitions, blocks }
}

/** Names the place of a block. The envelope binds the block to this place, so it cannot be moved or swapped unnoticed. */
function blockPlace(name: string, number: number): string {
  return `packs/${name} ${number}`
}

function indexPlace(name: string): string {
  return `packs/${name} index`
}
