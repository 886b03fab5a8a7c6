import { leavesPerPartition, treeFanOut } from '../../core/limits.ts'
import { ascending } from '../../core/order.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { DescentLevel, SessionObserver } from '../anti-entropy/session-ports.ts'

type TreeLevel = Exclude<DescentLevel, 'rows'>

/** The nodes of one partition's tree that differed from those of a peer. They are numbered within the tree, from 0 on each level. */
export interface DifferingTree {
  readonly partition: number
  readonly peer: string
  readonly subtrees: readonly number[]
  readonly branches: readonly number[]
  readonly leaves: readonly number[]
}

/** A key of which one replica lacked a version. */
export interface FoundKey {
  /** Null if a dry run has found the key only on the peer. */
  readonly key: ObjectKey | null
  readonly partition: number
  readonly leaf: number
  readonly peer: string
  readonly lacking: 'peer' | 'self'
}

/** The most trees and keys that an explanation names. Its counts cover all of them. */
const explainedMax = { trees: 32, keys: 100 }

const nodesPerTree: Readonly<Record<TreeLevel, number>> = {
  roots: 1,
  subtrees: treeFanOut,
  branches: treeFanOut ** 2,
  leaves: leavesPerPartition
}

/** Records how one session, or all sessions of a repair run, have descended the Merkle trees. */
export class RunExplanation {
  /** The hashes of each level, summed over all sessions and their passes. */
  readonly compared = { roots: 0, subtrees: 0, branches: 0, leaves: 0, rows: 0 }
  readonly different = { roots: 0, subtrees: 0, branches: 0, leaves: 0 }
  readonly keys: FoundKey[] = []
  readonly #partitions: number
  /** By peer and partition. */
  readonly #trees = new Map<
    string,
    { partition: number; peer: string; nodes: Record<TreeLevel, Set<number>> }
  >()

  /** `partitions` is the number of partitions of the ring. */
  constructor(partitions: number) {
    this.#partitions = partitions
  }

  get trees(): DifferingTree[] {
    const sorted = (nodes: ReadonlySet<number>) => [...nodes].sort(ascending)
    return [...this.#trees.values()].map(({ partition, peer, nodes }) => ({
      partition,
      peer,
      subtrees: sorted(nodes.subtrees),
      branches: sorted(nodes.branches),
      leaves: sorted(nodes.leaves)
    }))
  }

  /** Returns the observer for the sessions with one peer. It also informs `next`. */
  observerOf(peer: string, next?: SessionObserver): SessionObserver {
    return {
      compared: (level, count, differing) => {
        next?.compared(level, count, differing)
        this.compared[level] += count
        this.different[level] += differing.length
        for (const node of differing) this.#markNode(peer, level, node)
      },
      comparedRows: (count) => {
        next?.comparedRows(count)
        this.compared.rows += count
      },
      found: (found, lacking) => {
        next?.found(found, lacking)
        if (this.keys.length >= explainedMax.keys) return
        const key = 'leaf' in found ? null : found
        const leafInRing =
          'leaf' in found
            ? found.leaf
            : partitionOf(found.ringPosition, this.#partitions * leavesPerPartition)
        const partition = Math.floor(leafInRing / leavesPerPartition)
        this.keys.push({ key, partition, leaf: leafInRing % leavesPerPartition, peer, lacking })
      }
    }
  }

  #markNode(peer: string, level: TreeLevel, node: number): void {
    const partition = Math.floor(node / nodesPerTree[level])
    const id = `${peer} ${partition}`
    if (!this.#trees.has(id) && level === 'roots' && this.#trees.size < explainedMax.trees) {
      const none = () => new Set<number>()
      const nodes = { roots: none(), subtrees: none(), branches: none(), leaves: none() }
      this.#trees.set(id, { partition, peer, nodes })
    }
    this.#trees.get(id)?.nodes[level].add(node % nodesPerTree[level])
  }
}
