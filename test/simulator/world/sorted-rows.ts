import { type DatabaseOperation, sliceBytesMax } from '../../../storage/rows/database.ts'

/** The rows of an open database, by their key as a Latin-1 string. Such strings sort like the bytes of the keys. */
export class SortedRows {
  readonly #values: Map<string, Buffer>
  readonly #ids: string[]

  constructor(rows: ReadonlyMap<string, Buffer>) {
    this.#values = new Map(rows)
    this.#ids = [...rows.keys()].sort()
  }

  get(id: string): Buffer | undefined {
    return this.#values.get(id)
  }

  set(id: string, value: Buffer): void {
    if (!this.#values.has(id)) this.#ids.splice(this.#indexOf(id), 0, id)
    this.#values.set(id, value)
  }

  delete(id: string): void {
    if (this.#values.delete(id)) this.#ids.splice(this.#indexOf(id), 1)
  }

  apply(operations: readonly DatabaseOperation[]): void {
    for (const operation of operations) {
      const id = operation.key.toString('latin1')
      if (operation.type === 'put') this.set(id, operation.value)
      else this.delete(id)
    }
  }

  /** Behaves like `Database.slice`. */
  slice(from: Buffer, to: Buffer, limit: number, reverse: boolean): [Buffer, Buffer][] {
    const start = this.#indexOf(from.toString('latin1'))
    const end = this.#indexOf(to.toString('latin1'))
    const ids = reverse
      ? this.#ids.slice(Math.max(start, end - limit), end).reverse()
      : this.#ids.slice(start, Math.min(end, start + limit))
    const rows: [Buffer, Buffer][] = []
    let bytes = 0
    for (const id of ids) {
      const value = this.#values.get(id)
      if (value === undefined || bytes >= sliceBytesMax) break
      rows.push([Buffer.from(id, 'latin1'), value])
      bytes += id.length + value.length
    }
    return rows
  }

  /** Returns the index of the first key that is not less than `id`. */
  #indexOf(id: string): number {
    let [low, high] = [0, this.#ids.length]
    while (low < high) {
      const middle = (low + high) >> 1
      if ((this.#ids[middle] ?? id) < id) low = middle + 1
      else high = middle
    }
    return low
  }
}
