import { assert } from '../../core/assert.ts'
import { equalBytes, noBytes } from '../../core/bytes.ts'
import type { Hasher } from '../../core/hash.ts'
import { leavesPerPartition, sliceRowsMax } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import type { Count } from '../counts/count-table.ts'
import {
  dirtyRowKey,
  type ObjectKey,
  partitionsIn,
  pieceOf,
  positionRange,
  type RowRange
} from '../rows/keys.ts'
import { isConsistentLeaf } from '../rows/object-key.ts'
import type { ScannedRow } from '../rows/row-reader.ts'
import type { Slice } from '../rows/staged-rows.ts'
import type { RowWatcher } from '../rows/store-options.ts'
import type { SystemRowChange } from '../rows/system-rows.ts'
import { KeyFilters } from './key-filters.ts'
import { leafRangesOf } from './leaf-ranges.ts'
import { LeafSums } from './leaf-sums.ts'
import { MerkleTree } from './merkle-tree.ts'
import { TreeJournal } from './tree-journal.ts'
import { digestOfNode, levelsOf, TreeSnapshot } from './tree-snapshot.ts'

/** A range that is recounted may span a run of trusted leaves with about this many rows. */
const gapRowsMax = sliceRowsMax / 4

export interface LeafPlace {
  readonly partition: number
  readonly leaf: number
}

/** The leaves [first, end) of a partition. */
export interface LeafRange {
  readonly partition: number
  readonly first: number
  readonly end: number
}

/** Observes the changes in a range of leaves, synchronously as they are staged. */
export interface LeafObserver extends LeafRange {
  /** `removed` and `added` are the digests of the row before and after. */
  changed(key: ObjectKey, leaf: number, removed: Uint8Array | null, added: Uint8Array | null): void
  /** A row was written again with the same digest, such as a document that was flagged as expired. */
  rewritten?(leaf: number): void
  /** The row is damaged, so its leaf must be recounted. */
  distrusted(key: ObjectKey, leaf: number): void
}

/** Keeps something that is derived from the rows, and learns from the trees when it may have become wrong. */
export interface RowFollower {
  /** Rows of the partition may have appeared, vanished or changed without a write. */
  doubt?(partition: number): void
  /** Leaves of the partition wait for a recount. The follower must not access rows synchronously. */
  needsRecount?(partition: number): void
  /** A scan has skipped blocks in this range, which may hold any kind of row. */
  unreadable?(range: RowRange): void
  /** A row was staged where there was none (1), or was removed (-1). */
  rowCountChanged?(key: ObjectKey, change: 1 | -1): void
  /** A recount has read the rows [from, cursor). They are current until this returns. */
  scanned?(partition: number, from: Buffer, slice: Slice<ScannedRow>, cursor: Buffer): void
  /** A scan has confirmed the rows of a range without a recount. `total` is their present count over all buckets. */
  confirmed?(partition: number, range: RowRange, total: Count): void
}

export interface MerkleTreesOptions {
  readonly partitions: number
  readonly hasher: Hasher
  /** The memory for the filters of the keys. */
  readonly filterBytes: number
}

/**
 * The Merkle trees of all partitions, in memory. A write subtracts the row's old digest from its leaf and adds the new one.
 * The caller must stage the system row changes that a method returns before it awaits anything.
 */
export class MerkleTrees implements RowWatcher {
  /** The number of partitions, which is a power of two. */
  readonly partitions: number
  /** Hashes a row key and an object hash to the keyed digest that the row adds to its leaf. */
  readonly entryDigest: Hasher
  /** The scans in progress. Each observes its own range of leaves until it ends. */
  readonly observers = new Set<LeafObserver>()
  /** The followers stay for the life of the trees, and learn about all partitions. */
  readonly followers = new Set<RowFollower>()
  readonly journal = new TreeJournal((partition) => this.of(partition))
  readonly filters: KeyFilters
  readonly #trees: readonly MerkleTree[]
  /** This many leading bits of a ring position number its leaf across all partitions. */
  readonly #bits: number
  #lastSnapshotId = 0

  constructor({ partitions, hasher, filterBytes }: MerkleTreesOptions) {
    this.partitions = partitions
    this.entryDigest = hasher
    this.#trees = Array.from({ length: partitions }, () => new MerkleTree())
    this.filters = new KeyFilters(this.#trees, hasher, filterBytes)
    this.#bits = Math.log2(partitions * leavesPerPartition)
    assert(Number.isInteger(this.#bits), 'the partitions are a power of two')
    assert(this.#bits <= 32, 'the first four bytes of a ring position determine its leaf')
  }

  of(partition: number): MerkleTree {
    const tree = this.#trees[partition]
    assert(tree !== undefined, 'the partition exists')
    return tree
  }

  leafOf({ row }: Pick<ObjectKey, 'row'>): LeafPlace {
    const piece = pieceOf(row, this.#bits)
    return { partition: Math.floor(piece / leavesPerPartition), leaf: piece % leavesPerPartition }
  }

  /** The row keys of the leaves [first, end). */
  rangeOf(partition: number, first: number, end: number): RowRange {
    const base = partition * leavesPerPartition
    return positionRange(base + first, base + end, this.partitions * leavesPerPartition)
  }

  /** Counts the changes of all partitions since the start. */
  get changes(): number {
    return sumOf(this.#trees, ({ changes }) => changes)
  }

  /** Returns the number of rows in a partition, including tombstones. */
  keysIn(partition: number): number {
    return this.of(partition).keys
  }

  /** Returns the root hash. It is equal on two replicas if and only if they hold the same versions of the same keys. */
  root(partition: number): Uint8Array {
    return digestOfNode(this.of(partition).levels(), 0, 0)
  }

  /** Returns the present state of a tree under a new id. Later writes do not change it. */
  snapshot(partition: number): TreeSnapshot {
    return new TreeSnapshot(++this.#lastSnapshotId, partition, this.of(partition).levels())
  }

  /** Like `snapshot`, as if only the leaves of consistent keys had rows. */
  consistentSnapshot(partition: number): TreeSnapshot {
    const sums = new LeafSums(leavesPerPartition)
    for (let leaf = 0; leaf < leavesPerPartition; leaf++) {
      if (isConsistentLeaf(partition * leavesPerPartition + leaf, this.partitions))
        sums.set(leaf, this.of(partition).leaves, leaf)
    }
    return new TreeSnapshot(++this.#lastSnapshotId, partition, levelsOf(sums))
  }

  /** Whether no leaf of the partition waits for a recount. */
  isTrusted(partition: number): boolean {
    return this.of(partition).distrusted.size === 0
  }

  /** Records that the partition was found equal with all other replicas since the start. */
  confirm(partition: number): void {
    const tree = this.of(partition)
    tree.unconfirmed.clear()
    tree.isProven = true
  }

  /** Replaces a row in its leaf. `before` and `after` are its object hashes, or null if it is absent. See `RowWatcher.change`. */
  change(
    key: ObjectKey,
    before: Uint8Array | null,
    after: Uint8Array | null,
    digestBefore: Uint8Array | null = null
  ): Uint8Array | null {
    if (before === null && after === null) return null
    const { partition, leaf } = this.leafOf(key)
    // A row with an unchanged hash is recorded too. A damaged log may keep it and lose the batch that first wrote it.
    this.journal.note(partition, leaf)
    if (before !== null && after !== null && equalBytes(before, after)) {
      for (const observer of this.observers) {
        if (contains(observer, partition, leaf)) observer.rewritten?.(leaf)
      }
      return null
    }
    const removed = before === null ? null : (digestBefore ?? this.entryDigest(key.row, before))
    const added = after === null ? null : this.entryDigest(key.row, after)
    this.of(partition).change(leaf, removed, added)
    if (before === null) this.filters.noteNewKey(partition, key.row)
    if (before === null || after === null) {
      for (const follower of this.followers)
        follower.rowCountChanged?.(key, after === null ? -1 : 1)
    }
    for (const observer of this.observers) {
      if (contains(observer, partition, leaf)) observer.changed(key, leaf, removed, added)
    }
    return added
  }

  mayHold(row: Buffer): boolean {
    return this.filters.mayHold(this.leafOf({ row }).partition, row)
  }

  noteUnreadable(range: RowRange): void {
    for (const follower of this.followers) follower.unreadable?.(range)
    for (const partition of partitionsIn(range, this.partitions)) this.filters.discard(partition)
  }

  /** See `RowFollower.doubt`. */
  doubt(partition: number): void {
    for (const follower of this.followers) follower.doubt?.(partition)
  }

  /** See `RowFollower.needsRecount`. */
  requestRecount(partition: number): void {
    for (const follower of this.followers) follower.needsRecount?.(partition)
  }

  /** Schedules a recount of the leaf of a damaged row, whose former digest is unknown. */
  distrust(key: ObjectKey): SystemRowChange[] {
    const { partition, leaf } = this.leafOf(key)
    this.doubt(partition)
    this.filters.discard(partition)
    this.of(partition).distrusted.add(leaf)
    for (const observer of this.observers) {
      if (contains(observer, partition, leaf)) observer.distrusted(key, leaf)
    }
    this.requestRecount(partition)
    return this.markDirty(partition, leaf)
  }

  /** Makes the next start recount the leaf. If a damaged log loses the mark, the journal has a gap. */
  markDirty(partition: number, leaf: number): SystemRowChange[] {
    const tree = this.of(partition)
    if (!tree.hasCheckpoint) return []
    this.journal.note(partition, leaf)
    if (tree.dirty.has(leaf)) return []
    tree.dirty.add(leaf)
    return [{ type: 'put', key: dirtyRowKey(partition, leaf), content: noBytes }]
  }

  closeBatch(hasProofs: boolean): SystemRowChange | null {
    return this.journal.closeBatch(hasProofs)
  }

  /** Returns the leaves to recount. Nearby ones share a range, because one slice reads several leaves anyway. */
  distrustedRanges(partition: number): { first: number; end: number }[] {
    const { keys, distrusted } = this.of(partition)
    // Each leaf counts as one row more than it has, because the count of a distrusted leaf may be too low.
    const leavesPerRow = leavesPerPartition / (keys + leavesPerPartition)
    const gapMax = Math.ceil(gapRowsMax * leavesPerRow)
    const leaves = [...Array(leavesPerPartition).keys()].filter((leaf) => distrusted.has(leaf))
    return leafRangesOf(leaves, gapMax)
  }
}

function contains(range: LeafRange, partition: number, leaf: number): boolean {
  return range.partition === partition && leaf >= range.first && leaf < range.end
}
