import { assert } from '../../../core/assert.ts'
import { batches } from '../../../core/lists.ts'

/** A chunk is split at twice this length. */
const chunkLength = 256

/** A list that stays in order. It is cut into chunks, so that a change moves a few hundred items and not all of them. */
export class SortedList<Item extends Compared, Compared = Item> {
  readonly #compare: (a: Compared, b: Compared) => number
  /** No chunk is empty. */
  readonly #chunks: Item[][]
  /** The rank of the first item of each chunk, and then the length of the list. Null after a change. */
  #starts: number[] | null = null

  /** No two items may compare as equal. */
  constructor(items: Iterable<Item>, compare: (a: Compared, b: Compared) => number) {
    this.#compare = compare
    this.#chunks = [...batches([...items].sort(compare), chunkLength)]
  }

  add(item: Item): void {
    const { index, offset } = this.#findFirst((other) => this.#compare(other, item) >= 0)
    const chunk = this.#chunks[index]
    if (chunk === undefined) this.#chunks.push([item])
    else if (chunk.length + 1 < 2 * chunkLength) chunk.splice(offset, 0, item)
    else this.#chunks.splice(index, 1, ...batches(chunk.toSpliced(offset, 0, item), chunkLength))
    this.#starts = null
  }

  delete(item: Item): void {
    const { index, offset } = this.#findFirst((other) => this.#compare(other, item) >= 0)
    const chunk = this.#chunks[index]
    assert(chunk !== undefined && chunk[offset] === item, 'only an item of the list is deleted')
    chunk.splice(offset, 1)
    if (chunk.length === 0) this.#chunks.splice(index, 1)
    this.#starts = null
  }

  /** Returns the rank of the first item that passes the test, or the length. All later items must pass it too. */
  rankOfFirst(passes: (item: Item) => boolean): number {
    const { index, offset } = this.#findFirst(passes)
    return (this.#startsOfChunks()[index] ?? 0) + offset
  }

  /** Returns the items with the ranks [from, to). Neither rank may be negative. */
  slice(from: number, to: number): Item[] {
    const starts = this.#startsOfChunks()
    const parts: Item[][] = []
    for (let index = indexOfFirst(starts, (start) => start > from) - 1; ; index++) {
      const [chunk, start = 0] = [this.#chunks[index], starts[index]]
      if (chunk === undefined || start >= to) return ([] as Item[]).concat(...parts)
      parts.push(chunk.slice(Math.max(0, from - start), to - start))
    }
  }

  /** Returns the place of the first item that passes the test, or the end of the last chunk. */
  #findFirst(passes: (item: Item) => boolean): { index: number; offset: number } {
    const found = indexOfFirst(this.#chunks, (chunk) => passes(chunk.at(-1) as Item))
    const index = Math.max(0, Math.min(found, this.#chunks.length - 1))
    return { index, offset: indexOfFirst(this.#chunks[index] ?? [], passes) }
  }

  #startsOfChunks(): number[] {
    let rank = 0
    this.#starts ??= [0, ...this.#chunks.map(({ length }) => (rank += length))]
    return this.#starts
  }
}

/** A binary search for the first item that passes the test. Returns the length if none does. */
function indexOfFirst<Item>(items: readonly Item[], passes: (item: Item) => boolean): number {
  let [low, high] = [0, items.length]
  while (low < high) {
    const middle = (low + high) >> 1
    if (passes(items[middle] as Item)) high = middle
    else low = middle + 1
  }
  return low
}
