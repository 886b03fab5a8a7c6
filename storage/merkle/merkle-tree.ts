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

  set(leaf: number, isMember: boolean): void {
    this.size += Number(isMember) - Number(this.has(leaf))
    this.#members[leaf] = Number(isMember)
  }

  setAll(isMember: boolean): void {
    this.#members.fill(Number(isMember))
    this.size = isMember ? leavesPerPartition : 0
  }
}

/** The hash tree of one partition, and the state of its leaves. */
export class MerkleTree {
  readonly leaves = new LeafSums(leavesPerPartition)
  /** Leaves with a dirty mark on disk, which makes the next start recount them. They had damage or a correction. */
  readonly dirty = new Set<number>()
  /** Leaves to recount from the rows. Invariant: they are dirty if a checkpoint exists, so a restart recounts them too. */
  readonly distrusted = new LeafSet()
  /** Leaves that were recounted at the start. Only other replicas can tell whether they lost rows. */
  readonly unconfirmed = new LeafSet()
  /** The number of rows. */
  keys = 0
  /** Counts the changes since the start. */
  changes = 0
  /** Without a checkpoint the next start recounts all leaves, so neither marks nor journal entries are written. */
  hasCheckpoint = false
  /** Whether the journal has changes that the checkpoint lacks. */
  isInJournal = false
  /** Shared by snapshots until the next change. Weak, because it is as large as the tree. */
  #levels: WeakRef<TreeLevels> | null = null

  levels(): TreeLevels {
    const levels = this.#levels?.deref() ?? levelsOf(this.leaves)
    this.#levels = new WeakRef(levels)
    return levels
  }

  change(leaf: number, removed: Uint8Array | null, added: Uint8Array | null): void {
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
