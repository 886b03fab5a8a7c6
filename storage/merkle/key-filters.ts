import { assert } from '../../core/assert.ts'
import { ByteReader, ByteWriter, equalBytes, totalLength } from '../../core/bytes.ts'
import { mark } from '../../core/coverage-marks.ts'
import type { Hasher } from '../../core/hash.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { filterRowKey, filtersRange, hashOfRowKey, pieceOf } from '../rows/keys.ts'
import type { Store } from '../rows/store.ts'
import { deletionsOf, type SystemRow } from '../rows/system-rows.ts'
import type { MerkleTree } from './merkle-tree.ts'

/** With these two numbers, a full layer mistakes one absent key in 270 for present. */
const bitsPerKey = 12
const probes = 6
const layerKeysMin = 256
/** A bit is addressed by an unsigned 32-bit number. */
const layerBytesMax = 2 ** 28
const treeHashBytes = 16
/** A new layer has room for the keys of its partition times this. */
const headroom = 1.25
/** A further layer has room for at least this multiple of the keys of all earlier layers. */
const layerGrowth = 2
/** The multiplier of Fibonacci hashing, which spreads the high half of a ring position over all 32 bits. */
const goldenRatio = 0x9e3779b1
/** A saved filter above this multiple of its share is left unused, because the memory budget has been lowered since. */
const savedSharesMax = 2
const filtersPerBatch = 8

/**
 * A Bloom filter of row keys that grows by layers (Almeida et al., "Scalable Bloom Filters", 2007). The ring position
 * of a key is a hash already, so its two halves generate the probes.
 */
class KeyFilter {
  readonly #layers: Uint8Array[] = []
  /** The keys that the last layer can still take. */
  #room = 0

  static decode(content: Uint8Array): KeyFilter {
    const reader = new ByteReader(content)
    const filter = new KeyFilter()
    filter.#room = reader.varint()
    while (reader.remaining > 0) filter.#layers.push(Uint8Array.from(reader.lengthPrefixed()))
    return filter
  }

  get bytes(): number {
    return totalLength(this.#layers)
  }

  get isFull(): boolean {
    return this.#room === 0
  }

  mayHold(rowKey: Buffer): boolean {
    return this.#layers.some((layer) => probe(layer, rowKey, 'test'))
  }

  /** Adds a key to the last layer. The caller calls `grow` first if the filter is full. */
  add(rowKey: Buffer): void {
    const layer = this.#layers.at(-1)
    assert(layer !== undefined && this.#room > 0, 'a filter grows before it takes a key')
    probe(layer, rowKey, 'set')
    this.#room--
  }

  /**
   * Makes room for `keys` more keys. If the filter would exceed `bytesMax`, it puts more keys into fewer bits, and
   * mistakes more absent keys for present.
   */
  grow(keys: number, bytesMax: number): void {
    const bytesFor = (count: number) => Math.ceil((count * bitsPerKey) / 8)
    this.#room = Math.max(layerKeysMin, Math.ceil(keys))
    const allowed = Math.min(Math.floor(bytesMax) - this.bytes, layerBytesMax)
    const bytes = Math.min(bytesFor(this.#room), allowed)
    // A small layer would soon answer yes for every key, so the last layer takes the further keys instead.
    if (bytes > this.bytes / 2 || this.#layers.length === 0) {
      this.#layers.push(new Uint8Array(Math.max(bytes, bytesFor(layerKeysMin))))
    }
  }

  encode(writer: ByteWriter): ByteWriter {
    writer.varint(this.#room)
    for (const layer of this.#layers) writer.lengthPrefixed(layer)
    return writer
  }
}

/** Tests or sets the bits of a key. Returns false if the test finds a bit that is not set. */
function probe(layer: Uint8Array, rowKey: Buffer, action: 'test' | 'set'): boolean {
  const first = hashOfRowKey(rowKey)
  const step = Math.imul(pieceOf(rowKey, 32), goldenRatio) | 1
  for (let i = 0; i < probes; i++) {
    const bit = ((first + Math.imul(i, step)) >>> 0) % (layer.length * 8)
    const byte = layer[bit >>> 3] ?? 0
    const mask = 1 << (bit & 7)
    if (action === 'set') layer[bit >>> 3] = byte | mask
    else if ((byte & mask) === 0) return false
  }
  return true
}

/** Returns null if damage has changed the length of the key. */
function partitionOfFilterRow(rowKey: Buffer): number | null {
  return rowKey.length === filterRowKey(0).length ? rowKey.readUInt16BE(1) : null
}

/** A filter that is being built by a scan of its partition. */
export interface FilterBuild {
  readonly partition: number
  readonly filter: KeyFilter
  /** The scan has covered the leaves before this one. */
  nextLeaf: number
}

/**
 * Knows which keys are certainly not on disk, so that a new key needs no lookup.
 *
 * A filter must contain every key of its partition, or a write would replace a row without merging it. A partition
 * therefore has a filter only from an undisturbed scan of all its rows, or from a saved one that carries the hash of its tree.
 *
 *   f | partition 2   ->   hash of the tree's leaves 16 | room | (length | layer)*
 */
export class KeyFilters {
  readonly #trees: readonly MerkleTree[]
  readonly #hasher: Hasher
  readonly #bytesMax: number
  readonly #filters = new Map<number, KeyFilter>()
  readonly #builds = new Map<number, FilterBuild>()
  /** The tree hashes with which the filters were saved, by partition. */
  readonly #saved = new Map<number, Uint8Array>()

  /** `bytesMax` is the memory for all filters together. */
  constructor(trees: readonly MerkleTree[], hasher: Hasher, bytesMax: number) {
    this.#trees = trees
    this.#hasher = hasher
    this.#bytesMax = bytesMax
  }

  /** Returns false only if the partition has no row with this key. */
  mayHold(partition: number, rowKey: Buffer): boolean {
    return this.#filters.get(partition)?.mayHold(rowKey) ?? true
  }

  /** Records a row that is being staged for a key that had none. */
  noteNewKey(partition: number, rowKey: Buffer): void {
    const filter = this.#filters.get(partition)
    const build = this.#builds.get(partition)
    if (filter !== undefined) this.add(partition, filter, rowKey)
    if (build !== undefined) this.add(partition, build.filter, rowKey)
  }

  /** Drops a partition's filter, because rows may have appeared that it does not contain. */
  discard(partition: number): void {
    this.#filters.delete(partition)
    this.#builds.delete(partition)
  }

  /** Starts a build for a scan from leaf 0. A scan from a later leaf gets the build that has reached that leaf, or null. */
  startOrContinueBuild(partition: number, leaf: number): FilterBuild | null {
    if (leaf === 0) this.#builds.set(partition, { partition, filter: new KeyFilter(), nextLeaf: 0 })
    const build = this.#builds.get(partition)
    return build?.nextLeaf === leaf ? build : null
  }

  /** Records that the scan has covered the leaves before `end`. After the last leaf, the build replaces the filter. */
  noteScannedUpTo(build: FilterBuild, end: number): void {
    build.nextLeaf = Math.max(build.nextLeaf, end)
    // A build that was discarded or replaced has missed the keys that were written since.
    if (end < leavesPerPartition || this.#builds.get(build.partition) !== build) return
    this.#builds.delete(build.partition)
    this.#filters.set(build.partition, build.filter)
  }

  /** Reads the saved filters for `adopt`. */
  static async read(store: Store): Promise<SystemRow[]> {
    const rows: SystemRow[] = []
    for await (const row of store.systemRowsIn(filtersRange, { limit: filtersPerBatch }))
      rows.push(row)
    return rows
  }

  /** Uses the saved filters that match the loaded trees, and deletes the others. */
  adopt(store: Store, saved: readonly SystemRow[]): void {
    const stale: Buffer[] = []
    for (const { key, content } of saved) {
      const partition = partitionOfFilterRow(key)
      const treeHash = partition === null ? null : this.#treeHashOf(partition)
      const isCurrent =
        treeHash !== null &&
        content !== null &&
        equalBytes(treeHash, content.subarray(0, treeHashBytes))
      if (partition === null || !isCurrent) {
        mark('a saved key filter does not match its tree')
        stale.push(key)
        continue
      }
      this.#saved.set(partition, treeHash)
      const filter = KeyFilter.decode(content.subarray(treeHashBytes))
      const bytesMax = Math.max(
        savedSharesMax * this.#shareOf(partition),
        layerKeysMin * bitsPerKey
      )
      if (filter.bytes <= bytesMax) this.#filters.set(partition, filter)
    }
    if (stale.length > 0) void store.changeSystemRows(deletionsOf(stale))
  }

  /** Saves the filters of the partitions that have changed. */
  async save(store: Store): Promise<void> {
    let durable = Promise.resolve()
    let count = 0
    for (const [partition, filter] of this.#filters) {
      const treeHash = this.#treeHashOf(partition)
      const saved = this.#saved.get(partition)
      if (treeHash === null || (saved !== undefined && equalBytes(saved, treeHash))) continue
      const content = filter.encode(new ByteWriter().bytes(treeHash)).finish()
      durable = store.changeSystemRows([{ type: 'put', key: filterRowKey(partition), content }])
      count++
      if (count % filtersPerBatch === 0) await durable
    }
    await durable
  }

  /** Adds a key to a filter of the partition, and grows that filter if it is full. */
  add(partition: number, filter: KeyFilter, rowKey: Buffer): void {
    if (filter.isFull) {
      const capacity = (8 * filter.bytes) / bitsPerKey
      const keys = Math.max(headroom * this.#keysIn(partition), layerGrowth * capacity)
      filter.grow(keys, this.#shareOf(partition))
    }
    filter.add(rowKey)
  }

  #keysIn(partition: number): number {
    return this.#trees[partition]?.keys ?? 0
  }

  /** Returns the bytes that the filter of a partition may use, in proportion to its keys. */
  #shareOf(partition: number): number {
    const total = sumOf(this.#trees, ({ keys }) => keys)
    return (this.#bytesMax * this.#keysIn(partition)) / Math.max(1, total)
  }

  /** Returns a hash that identifies the rows of a partition, or null if a start would have to recount any of them. */
  #treeHashOf(partition: number): Uint8Array | null {
    const tree = this.#trees[partition]
    if (tree === undefined || !tree.hasCheckpoint || tree.distrusted.size > 0) return null
    return this.#hasher(tree.leaves.toBytes())
  }
}
