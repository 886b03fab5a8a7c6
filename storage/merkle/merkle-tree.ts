import { assert } from '../../core/assert.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { LeafSums } from './leaf-sums.ts'
import { levelsOf, type TreeLevels } from './tree-snapshot.ts'

/** A set of the leaves of one partition. */
class LeafSet {
  readonly #members = new Uint8Array(leavesPerPartition)
  size = 0

  has(leaf: number): boolean {
    return this.#members[leaf] === 1
  }

  add(leaf: number): void {
    if (!this.has(leaf)) this.size++
    this.#members[leaf] = 1
  }

  delete(leaf: number): void {
    if (this.has(leaf)) this.size--
    this.#members[leaf] = 0
  }

  clear(): void {
    this.#members.fill(0)
    this.size = 0
  }
}

/**
 * The Merkle tree of one partition, and the state of its leaves. Anti-entropy compares the roots of two replicas, and
 * descends only into the nodes that differ.
 *
 *   1 root  ->  16 nodes  ->  256 nodes  ->  1,024 leaves  ->  the rows of one range of ring positions
 *
 * A leaf is the sum of its rows' digests, and an inner node is the sum of its children. A tombstone counts like any
 * other version, so a missed delete shows as a difference. Only the leaves are kept; `levels` computes the rest.
 */
export class MerkleTree {
  readonly leaves = new LeafSums(leavesPerPartition)
  /** Leaves with a dirty mark on disk, which makes the next start recount them. They had damage or a correction. */
  readonly dirty = new Set<number>()
  /** Leaves to recount from the rows. If a checkpoint exists, they are also dirty, so that a restart recounts them too. */
  readonly distrusted = new LeafSet()
  /** Leaves that were recounted at the start. Only other replicas can tell whether they lost rows. */
  readonly unconfirmed = new LeafSet()
  /** Whether the partition was found equal with all other replicas since the start. */
  isProven = false
  /** The number of rows. */
  keys = 0
  /** Counts the changes since the start, except expiries and the collection of tombstones. */
  changes = 0
  /** Without a checkpoint the next start recounts all leaves, so neither marks nor journal entries are written. */
  hasCheckpoint = false
  /** Whether the journal has changes that the checkpoint lacks. */
  isInJournal = false
  /** Snapshots share the levels until the next change. The reference is weak, because they are as large as the tree. */
  #levels: WeakRef<TreeLevels> | null = null

  levels(): TreeLevels {
    const levels = this.#levels?.deref() ?? levelsOf(this.leaves)
    this.#levels = new WeakRef(levels)
    return levels
  }

  /** Returns the end of the fewest leaves from `first` on that have `rows` rows, or the end of the tree. */
  endAfterRows(first: number, rows: number): number {
    let end = first
    for (let found = 0; end < leavesPerPartition && found < rows; end++)
      found += this.leaves.count(end)
    return end
  }

  /** Replaces the digest of one row in its leaf. Null means that the row is absent. */
  change(leaf: number, removed: Uint8Array | null, added: Uint8Array | null): void {
    assert(removed !== null || added !== null, 'a change has a row before or after it')
    this.leaves.change(leaf, removed, added)
    this.keys += Number(added !== null) - Number(removed !== null)
    this.changes++
    this.#levels = null
  }

  /** Sets a leaf to `sums[index]`. Returns whether it changed. */
  replace(leaf: number, sums: LeafSums, index: number): boolean {
    if (this.leaves.isEqual(leaf, sums, index)) return false
    this.keys += sums.count(index) - this.leaves.count(leaf)
    this.leaves.set(leaf, sums, index)
    this.changes++
    this.#levels = null
    return true
  }
}
