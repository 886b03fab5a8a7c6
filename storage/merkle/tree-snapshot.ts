import { assert } from '../../core/assert.ts'
import { noBytes } from '../../core/bytes.ts'
import { digestBytes } from '../../core/hash.ts'
import { leavesPerNode, treeFanOut } from '../../core/limits.ts'
import { type LeafSums, leafBytes } from './leaf-sums.ts'

/** The nodes of a tree, from the root to the leaves. An inner node is the sum of its children. */
export type TreeLevels = readonly Buffer[]

/** Adds the leaves up to the inner nodes and the root. */
export function levelsOf(leaves: LeafSums): TreeLevels {
  const lower = leaves.addedUp(leavesPerNode)
  const upper = lower.addedUp(treeFanOut)
  const levels = [upper.addedUp(treeFanOut), upper, lower, leaves].map((sums) => sums.toBytes())
  assert(levels[0]?.length === leafBytes, 'a Merkle tree has one root')
  return levels
}

/** Returns the 16-byte digest of a node. Levels 0 to 3 have 1, 16, 256 and 1024 nodes. Throws for any other node. */
export function digestOfNode(levels: TreeLevels, level: number, index: number): Buffer {
  const bytes = levels[level] ?? noBytes
  const end = (index + 1) * leafBytes
  assert(Number.isInteger(index) && index >= 0 && end <= bytes.length, 'the tree has this node')
  return bytes.subarray(end - digestBytes, end)
}

/** An immutable copy of a partition's Merkle tree. */
export class TreeSnapshot {
  /** Unique in this process. */
  readonly id: number
  readonly partition: number
  /** The number of rows. */
  readonly keys: number
  readonly #levels: TreeLevels

  constructor(id: number, partition: number, levels: TreeLevels) {
    this.id = id
    this.partition = partition
    this.keys = levels[0]?.readInt32BE(0) ?? 0
    this.#levels = levels
  }

  /** The number of rows below each node of level 1. */
  get subtreeRows(): number[] {
    return Array.from({ length: treeFanOut }, (_, node) =>
      Math.max(0, this.#levels[1]?.readInt32BE(node * leafBytes) ?? 0)
    )
  }

  get root(): Buffer {
    return this.node(0, 0)
  }

  /** See `digestOfNode`. */
  node(level: number, index: number): Buffer {
    return digestOfNode(this.#levels, level, index)
  }
}
