import { assert } from '../../core/assert.ts'
import { leavesPerNode, leavesPerPartition, treeFanOut } from '../../core/limits.ts'
import { leafLevel, nodesOnLevel, type TreeCopy } from './tree-copy.ts'

/** A partition's hash tree as it was at one moment. It does not change any more. */
export class TreeSnapshot {
  /** No other snapshot of this process has it. */
  readonly id: number
  readonly partition: number
  readonly leafCount = leavesPerPartition
  readonly #copy: TreeCopy

  constructor(id: number, partition: number, copy: TreeCopy) {
    this.id = id
    this.partition = partition
    this.#copy = copy
  }

  /** 16 bytes, equal exactly where two trees are (but for a collision of keyed 128-bit sums). */
  get root(): Buffer {
    return this.#copy.digestOf(0, 0)
  }

  /** Rows in the partition. */
  get keys(): number {
    return this.#copy.keys
  }

  /** 20 bytes: the count and the sums of one leaf, as `HashTrees.leafBytes` gives them. */
  leafBytes(leaf: number): Buffer {
    return this.#copy.bytesOf(leafLevel, leaf)
  }

  /**
   * 16 bytes: the digest of a node, any part of which may stand for it. Level 0 is the root, 1 has 16 nodes, 2 has 256, 3
   * the leaves.
   *
   * Errors: throws for a node that does not exist.
   */
  node(level: number, index: number): Uint8Array {
    const count = nodesOnLevel[level] ?? 0
    assert(Number.isInteger(index) && index >= 0 && index < count, 'a tree has such a node')
    return this.#copy.digestOf(level, index)
  }

  /** The digests of a node's children: 16 of them, or the four leaves of a node of level 2. Errors: as `node`. */
  children(level: number, index: number): Uint8Array[] {
    assert(level >= 0 && level < leafLevel, 'a leaf has no children')
    const count = level === leafLevel - 1 ? leavesPerNode : treeFanOut
    return Array.from({ length: count }, (_, i) => this.node(level + 1, index * count + i))
  }
}
