import type { Levels } from '../rows/database.ts'
import type { RowRange } from '../rows/keys.ts'

const deletionsPerSample = 1024
const samplesMax = 4096
/** The new samples that justify a compaction, while deletions go on and after they have paused. */
const samplesDue = { whileGrowing: 64, onceSettled: 8 }
/** About what an entry takes in a table, beside its key. */
const entryOverheadBytes = 16
/** A range is compacted if at least this share of its entries is deleted. */
const deletedShareMin = 1 / 8

/**
 * Finds the ranges of the key index in which deletions are dense. A scan must step over every deleted entry until a
 * compaction removes it, so a prefix that is used as a queue would get slower with every key. The entries are too small
 * to matter among the dead bytes.
 *
 * It keeps a sample of the deleted keys. Two neighbours in that sample have about `deletionsPerSample` deletions between them.
 */
export class IndexDeletions {
  #samples: Buffer[] = []
  #deletions = 0
  #newSamples = 0
  #polledSamples = 0

  /** `weight` is the share of a deletion by which this one brings a compaction nearer. */
  note(rowKey: Buffer, weight: number): void {
    if (++this.#deletions % deletionsPerSample !== 0) return
    this.#newSamples += weight
    if (this.#samples.push(Buffer.from(rowKey)) > samplesMax) this.#samples.shift()
  }

  /** Whether `takeDenseRanges` is due. Call it once for each poll. */
  poll(): boolean {
    const hasSettled = this.#newSamples === this.#polledSamples
    this.#polledSamples = this.#newSamples
    return this.#newSamples >= (hasSettled ? samplesDue.onceSettled : samplesDue.whileGrowing)
  }

  /** Returns the dense ranges in order, and forgets their samples. The other samples stay, because more may join them. */
  async takeDenseRanges(levels: Pick<Levels, 'sizeOf'>): Promise<RowRange[]> {
    const sorted = this.#samples.toSorted(Buffer.compare)
    const ranges: RowRange[] = []
    const taken = new Set<Buffer>()
    this.#newSamples = 0
    for (const [i, to] of sorted.entries()) {
      const from = sorted[i - 1]
      if (from === undefined) continue
      const deletedBytes = deletionsPerSample * (to.length + entryOverheadBytes)
      if (deletedBytes < deletedShareMin * (await levels.sizeOf({ from, to }))) continue
      // A range that touches the previous one extends it.
      const previous = taken.has(from) ? ranges.pop() : undefined
      ranges.push({ from: previous?.from ?? from, to })
      taken.add(from).add(to)
    }
    this.#samples = this.#samples.filter((sample) => !taken.has(sample))
    return ranges
  }
}
