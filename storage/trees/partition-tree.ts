import { leavesPerMark, leavesPerPartition } from '../../core/limits.ts'
import { LeafSums } from './leaf-sums.ts'
import { TreeCopy } from './tree-copy.ts'

/** May have changed since the checkpoint: a mark on disk says so, written in the batch of the first change near it. */
const dirtyFlag = 1
/** Nobody knows any more whether it is what the rows add up to; the rows have to be counted again. */
const distrustedFlag = 2
/** Was counted anew after a crash: rows that the crash has lost are not missed, and only other replicas can tell of them. */
const unconfirmedFlag = 4
/** The mark that makes it dirty, and the leaves around it, is on disk under its number. */
const markFlag = 8

/**
 * One partition's hash tree as it stands, and what has to be remembered of each leaf. Invariant: while there is a
 * checkpoint on disk, a distrusted leaf is dirty, so that a start after a crash does not trust it either.
 */
export class PartitionTree {
  readonly leaves = new LeafSums(leavesPerPartition)
  readonly #flags = new Uint8Array(leavesPerPartition)
  readonly #stamps = new Uint32Array(leavesPerPartition)
  /** Rows in all leaves. */
  keys = 0
  /** Marks that are on disk, each under the number of a leaf and for all of its group. */
  markCount = 0
  distrustedCount = 0
  unconfirmedCount = 0
  /** Without a checkpoint on disk the next start counts everything, and marks would tell it nothing. */
  hasCheckpoint = true

  /** Dropped with every change; weak, since it is as large as the tree. */
  #copy: WeakRef<TreeCopy> | null = null

  /** The tree as it is now. Exchanges with several peers share one, as long as nothing changes. */
  copy(): TreeCopy {
    const last = this.#copy?.deref()
    if (last !== undefined) return last
    const copy = new TreeCopy(this.leaves)
    this.#copy = new WeakRef(copy)
    return copy
  }

  stamp(leaf: number): number {
    return this.#stamps[leaf] ?? 0
  }

  /** The leaf is another one now. */
  touch(leaf: number, stamp: number): void {
    this.#stamps[leaf] = stamp
    this.#copy = null
  }

  /** Puts other sums in the place of a leaf. */
  replace(leaf: number, counted: LeafSums, countedLeaf: number, stamp: number): void {
    this.keys += counted.count(countedLeaf) - this.leaves.count(leaf)
    this.leaves.set(leaf, counted, countedLeaf)
    this.touch(leaf, stamp)
  }

  isDirty(leaf: number): boolean {
    return this.#has(leaf, dirtyFlag)
  }

  /** There is a mark on disk under the number of the leaf. */
  mark(leaf: number): void {
    if (this.#has(leaf, markFlag)) return
    this.#set(leaf, markFlag, true)
    this.markCount++
    const first = leaf - (leaf % leavesPerMark)
    for (let i = first; i < first + leavesPerMark; i++) this.#set(i, dirtyFlag, true)
  }

  /** All is as the checkpoint has it. Answers with the leaves under whose numbers marks are to be deleted. */
  unmark(): number[] {
    const marked: number[] = []
    for (let leaf = 0; leaf < leavesPerPartition && this.markCount > 0; leaf++) {
      if (this.#has(leaf, markFlag)) marked.push(leaf)
      this.#set(leaf, markFlag | dirtyFlag, false)
    }
    this.markCount = 0
    return marked
  }

  isDistrusted(leaf: number): boolean {
    return this.#has(leaf, distrustedFlag)
  }

  setDistrusted(leaf: number, distrusted: boolean): void {
    if (this.isDistrusted(leaf) !== distrusted) this.distrustedCount += distrusted ? 1 : -1
    this.#set(leaf, distrustedFlag, distrusted)
  }

  isUnconfirmed(leaf: number): boolean {
    return this.#has(leaf, unconfirmedFlag)
  }

  setUnconfirmed(leaf: number, unconfirmed: boolean): void {
    if (this.isUnconfirmed(leaf) !== unconfirmed) this.unconfirmedCount += unconfirmed ? 1 : -1
    this.#set(leaf, unconfirmedFlag, unconfirmed)
  }

  /** Of no leaf is it known what its rows add up to. */
  distrustAll(): void {
    const flags = this.#flags
    for (let leaf = 0; leaf < leavesPerPartition; leaf++) {
      flags[leaf] = (flags[leaf] ?? 0) | distrustedFlag
    }
    this.distrustedCount = leavesPerPartition
  }

  /** The leaves from `first` up to and without `end` are what their rows add up to. */
  trust(first: number, end: number): void {
    const flags = this.#flags
    for (let leaf = first; leaf < end && this.distrustedCount > 0; leaf++) {
      const before = flags[leaf] ?? 0
      if ((before & distrustedFlag) === 0) continue
      flags[leaf] = before & ~distrustedFlag
      this.distrustedCount--
    }
  }

  #has(leaf: number, flag: number): boolean {
    return ((this.#flags[leaf] ?? 0) & flag) !== 0
  }

  #set(leaf: number, flag: number, on: boolean): void {
    const flags = this.#flags[leaf] ?? 0
    this.#flags[leaf] = on ? flags | flag : flags & ~flag
  }
}
