import { asBuffer } from '../../core/bytes.ts'
import { sliceRowsMax } from '../../core/limits.ts'
import { noCount } from '../counts/count-table.ts'
import type { LeafScan, LeafScanRequest } from '../rows/database.ts'
import { positionEnd } from '../rows/keys.ts'
import { type RecountContext, recountLeaves } from './leaf-recount.ts'
import { LeafSums } from './leaf-sums.ts'
import type { LeafObserver, LeafRange, MerkleTrees } from './merkle-trees.ts'
import { RowScrub } from './row-scrub.ts'

/** Runs `scanLeaves`, in another thread if there is one. If it returns null or rejects, the event loop reads the leaves. */
export type LeafScanner = (request: LeafScanRequest) => Promise<LeafScan | null>

export interface ScrubContext extends RecountContext {
  readonly scanner: LeafScanner
}

export interface ScrubResult {
  rows: number
  /** The size of the rows and large values that were read. */
  bytes: number
  /** The leaves before this one were scrubbed. */
  end: number
  /** Leaves that did not match their rows or held a damaged row. */
  readonly faulty: Set<number>
}

/** A leaf that is written during this many scans in a row is recounted, which tolerates writes. */
const scansMax = 3
/** The recount of a written leaf takes its neighbours up to this many rows. Under load, each would need a slice of its own. */
const recountedRowsMin = sliceRowsMax / 4

/**
 * Scrubs a range of leaves, or its beginning if the rows are large. A scan can only confirm a leaf. Everything else is left
 * to a recount on the event loop, which finds, reports and corrects the damage.
 */
export async function scrubLeaves(
  context: ScrubContext,
  range: LeafRange,
  scansLeft = scansMax
): Promise<ScrubResult> {
  const { store, trees, scanner } = context
  const { partition, first } = range
  const result: ScrubResult = { rows: 0, bytes: 0, end: first, faulty: new Set() }
  const written = new Set<number>()
  const observer: LeafObserver = {
    ...range,
    changed: (_key, leaf) => written.add(leaf),
    rewritten: (leaf) => written.add(leaf),
    distrusted: (_key, leaf) => result.faulty.add(leaf)
  }
  trees.observers.add(observer)
  try {
    // The scan reads the database, so it would miss the writes that were staged before the observer existed.
    await store.written()
    const scan = await scanner({ ...range, partitions: trees.partitions }).catch(() => null)
    if (scan === null) return await recount(context, range)
    const scanned = new ScannedLeaves(trees, range, scan)
    result.bytes = scan.bytes
    // The followers need the leaves in order. Each leaf is judged at its turn, because writes continue during the waits.
    while (result.end < scan.end) {
      const next = { partition, first: result.end, end: result.end }
      const isConfirmed = (leaf: number) => !written.has(leaf) && scanned.agrees(leaf)
      while (next.end < scan.end && isConfirmed(next.end)) next.end++
      if (next.end > next.first) {
        result.rows += scanned.passOn(next)
        result.end = next.end
        continue
      }
      const rest = { ...next, end: scan.end }
      // Damage is rare and seldom hits one leaf alone, so one recount takes the whole rest.
      const part = written.has(rest.first)
        ? await scrubWrittenLeaf(context, rest, scansLeft - 1)
        : await recount(context, rest)
      result.rows += part.rows
      result.bytes += part.bytes
      result.end = part.end
      for (const leaf of part.faulty) result.faulty.add(leaf)
    }
    return result
  } finally {
    trees.observers.delete(observer)
  }
}

/** Scrubs the first leaf of a range, which was written during a scan. Only a leaf of more than a slice is worth another scan. */
function scrubWrittenLeaf(
  context: ScrubContext,
  { partition, first, end }: LeafRange,
  scansLeft: number
): Promise<ScrubResult> {
  const tree = context.trees.of(partition)
  const part = { partition, first, end: Math.min(end, tree.endAfterRows(first, recountedRowsMin)) }
  const isLarge = tree.leaves.count(first) > sliceRowsMax
  return isLarge && scansLeft > 0 ? scrubLeaves(context, part, scansLeft) : recount(context, part)
}

async function recount(context: RecountContext, range: LeafRange): Promise<ScrubResult> {
  const scrub = new RowScrub(context.store)
  const { rows, end, faulty } = await recountLeaves(context, range, scrub)
  return { rows, end, faulty, bytes: scrub.bytes }
}

/** Compares a scan with the tree, and uses it in place of a recount. */
class ScannedLeaves {
  readonly #trees: MerkleTrees
  readonly #range: LeafRange
  readonly #scan: LeafScan
  readonly #sums: LeafSums

  constructor(trees: MerkleTrees, range: LeafRange, scan: LeafScan) {
    this.#trees = trees
    this.#range = range
    this.#scan = scan
    this.#sums = LeafSums.fromBytes(asBuffer(scan.sums))
  }

  agrees(leaf: number): boolean {
    const { leaves, distrusted } = this.#trees.of(this.#range.partition)
    if (this.#scan.suspects.has(leaf) || distrusted.has(leaf)) return false
    return leaves.isEqual(leaf, this.#sums, leaf - this.#range.first)
  }

  /** Gives the keys of confirmed leaves to the key filter, and their counts to the followers. Returns the number of rows. */
  passOn({ partition, first, end }: LeafRange): number {
    const { filters, followers } = this.#trees
    const { counts } = this.#scan
    const total = { ...noCount }
    let [rowsBefore, rows] = [0, 0]
    const [firstAt, endAt] = [first - this.#range.first, end - this.#range.first]
    for (let at = 0; at < firstAt; at++) rowsBefore += this.#sums.count(at)
    for (let at = firstAt; at < endAt; at++) {
      rows += this.#sums.count(at)
      total.keys += counts.keys[at] ?? 0
      total.expiring += counts.expiring[at] ?? 0
      total.bytes += counts.bytes[at] ?? 0
    }
    const rowRange = this.#trees.rangeOf(partition, first, end)
    for (const follower of followers) follower.confirmed?.(partition, rowRange, total)
    const build = filters.startOrContinueBuild(partition, first)
    if (build === null) return rows
    const positions = asBuffer(this.#scan.positions)
    for (let row = rowsBefore; row < rowsBefore + rows; row++) {
      const keyHead = positions.subarray(row * positionEnd, (row + 1) * positionEnd)
      filters.add(partition, build.filter, keyHead)
    }
    filters.noteScannedUpTo(build, end)
    return rows
  }
}
