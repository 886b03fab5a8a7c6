import { noBytes } from '../../core/bytes.ts'
import { digestBytes } from '../../core/hash.ts'
import { leavesPerNode, leavesPerPartition, treeFanOut } from '../../core/limits.ts'
import { type LeafSums, leafBytes } from './leaf-sums.ts'

/** The level of the leaves, below the root (0) and two levels of inner nodes. */
export const leafLevel = 3
/** The root, 16 nodes, 256 with four leaves each, and the leaves. */
export const nodesOnLevel = [1, treeFanOut, treeFanOut ** 2, leavesPerPartition] as const

/**
 * A partition's tree at one moment: its leaves, and each node above them as the sum of those below, which is what one
 * leaf with all of their rows would be. It does not change any more.
 */
export class TreeCopy {
  /** By level, node by node as a leaf's bytes. */
  readonly #levels: readonly Buffer[]

  constructor(leaves: LeafSums) {
    const fours = leaves.addedUp(leavesPerNode)
    const sixteens = fours.addedUp(treeFanOut)
    const levels = [sixteens.addedUp(treeFanOut), sixteens, fours, leaves]
    this.#levels = levels.map((sums, level) => sums.toBytes(0, nodesOnLevel[level] ?? 0))
  }

  /** Rows in all leaves. */
  get keys(): number {
    return this.bytesOf(0, 0).readInt32BE(0)
  }

  /** 20 bytes: the count and the sums of a node that exists. */
  bytesOf(level: number, index: number): Buffer {
    const bytes = this.#levels[level] ?? noBytes
    return bytes.subarray(index * leafBytes, (index + 1) * leafBytes)
  }

  /** 16 bytes: the sums alone. */
  digestOf(level: number, index: number): Buffer {
    return this.bytesOf(level, index).subarray(leafBytes - digestBytes)
  }
}
