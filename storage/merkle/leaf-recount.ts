import { compareBytes } from '../../core/bytes.ts'
import type { ScannedRow } from '../rows/row-reader.ts'
import type { Slice } from '../rows/staged-rows.ts'
import type { Store } from '../rows/store.ts'
import type { SystemRowChange } from '../rows/system-rows.ts'
import { LeafSums } from './leaf-sums.ts'
import type { LeafObserver, LeafRange, MerkleTrees } from './merkle-trees.ts'
import type { RowScrub } from './row-scrub.ts'

export interface RecountContext {
  readonly store: Store
  readonly trees: MerkleTrees
  /** Trusted leaves do not match their rows: rows have vanished or reverted on disk. */
  readonly onDiffering: (partition: number, leaves: readonly number[]) => void
}

export interface RecountResult {
  rows: number
  /** The leaves before this one were counted. */
  end: number
  /** Leaves that did not match their rows or held a damaged row. */
  readonly faulty: Set<number>
}

/**
 * Recounts leaves from their rows and corrects the tree, while writes continue. A write behind the cursor is added to the
 * count, and the scan meets a write ahead of it.
 */
export async function recountLeaves(
  { store, trees, onDiffering }: RecountContext,
  range: LeafRange,
  scrub?: RowScrub
): Promise<RecountResult> {
  const { partition, first } = range
  const tree = trees.of(partition)
  const { from, to } = trees.rangeOf(partition, first, range.end)
  const sums = new LeafSums(range.end - first)
  const result: RecountResult = { rows: 0, end: first, faulty: new Set() }
  const build = trees.filters.startOrContinueBuild(partition, first)
  let cursor = from
  const observer: LeafObserver = {
    ...range,
    changed(key, leaf, removed, added) {
      if (compareBytes(key.row, cursor) < 0) sums.change(leaf - first, removed, added)
    },
    // The damaged row may have been counted already, so the leaf stays distrusted.
    distrusted: (_key, leaf) => result.faulty.add(leaf)
  }
  const correctUpTo = (end: number) => {
    const differing: number[] = []
    const marks: SystemRowChange[] = []
    for (let leaf = result.end; leaf < end; leaf++) {
      if (result.faulty.has(leaf)) continue
      if (tree.replace(leaf, sums, leaf - first)) {
        if (!tree.distrusted.has(leaf)) differing.push(leaf)
        marks.push(...trees.markDirty(partition, leaf))
      }
      tree.distrusted.delete(leaf)
    }
    result.end = end
    for (const leaf of differing) result.faulty.add(leaf)
    if (differing.length > 0) onDiffering(partition, differing)
    if (marks.length > 0) void store.changeSystemRows(marks)
  }
  const visit = (slice: Slice<ScannedRow>) => {
    const { rows, next } = slice
    scrub?.visit(rows)
    for (const follower of trees.followers) follower.scanned?.(partition, cursor, slice, next ?? to)
    cursor = next ?? to
    for (const { key, row } of rows) {
      if (build !== null) trees.filters.add(partition, build.filter, key.row)
      if (row === null) continue
      sums.change(trees.leafOf(key).leaf - first, null, trees.entryDigest(key.row, row.objectHash))
      result.rows++
    }
    correctUpTo(next === null ? range.end : trees.leafOf({ row: next }).leaf)
  }
  trees.observers.add(observer)
  try {
    while (result.end < range.end) {
      await store.visitSlice({ from: cursor, to }, visit)
      await scrub?.afterSlice()
    }
  } finally {
    trees.observers.delete(observer)
  }
  if (build !== null) trees.filters.noteScannedUpTo(build, range.end)
  return result
}
