import { assert } from '../../core/assert.ts'
import { latin1Bytes, latin1Of, noBytes } from '../../core/bytes.ts'
import { checksum64 } from '../../core/hash.ts'
import { sliceRowsMax } from '../../core/limits.ts'
import {
  countChangesKey,
  countChangesRange,
  countRowKey,
  countsRange,
  makeObjectKey,
  numberOfRowKey
} from '../rows/keys.ts'
import type { Store } from '../rows/store.ts'
import { nameBytesOf } from '../rows/stored-bucket.ts'
import { deletionsOf, type SystemRowChange } from '../rows/system-rows.ts'
import { type Count, CountTable } from './count-table.ts'
import type { CountsHead } from './counts-head.ts'
import type { Mutex } from './mutex.ts'

/** The names [from, to) as UTF-8. If `to` is null, the range has no end. */
export interface NameRange {
  readonly from: Uint8Array
  readonly to: Uint8Array | null
}

/** Receives one part of the count of a stored bucket in a partition. The bucket is in Latin-1. */
type CountVisitor = (bucket: string, partition: number, count: Count) => void

/** The records are folded into the rows beyond any of these limits, which bound the memory and the work of a start. */
const pendingMax = { buckets: 2048, cells: 65_536, records: 8192 }
/** No name in UTF-8 contains this byte. */
const afterAllNames = Buffer.of(0xff)

/**
 * Keeps the counts of the buckets on the disk. A write must not read a counter, so
 * each batch appends a record of its changes. A *fold* later adds the records to one row for each bucket name.
 *
 *   e | name       ->   a CountTable with the generations of that name
 *   g              ->   the CountsHead
 *   g | number 6   ->   a CountTable with the changes of one batch
 */
export class StoredCounts {
  readonly #head: CountsHead
  readonly #mutex: Mutex
  /** The changes of the open batch. */
  #open = new CountTable()
  /** The sum of the records that have not been folded. */
  #pending = new CountTable()
  #nextRecord = 0
  #isFoldQueued = false
  #scanIdsDrawn = 0
  #loadedStore: Store | null = null

  /** A fold moves counts from memory to the rows, so it holds `mutex`. The caller holds it during `visit`. */
  constructor(head: CountsHead, mutex: Mutex) {
    this.#head = head
    this.#mutex = mutex
  }

  /** Reads the head and the records. Returns false if the head or a record is lost. */
  async load(store: Store): Promise<boolean> {
    const head = this.#head
    this.#loadedStore = store
    const hasHead = head.restore(await store.fetchSystemRow(countChangesRange.from))
    let isComplete = hasHead || store.isNew
    this.#nextRecord = head.firstRecord
    const records = { from: countChangesKey(head.firstRecord), to: countChangesRange.to }
    for await (const { key, content } of store.systemRowsIn(records, { skipsUnreadable: true })) {
      if (content === null) {
        isComplete = false
        continue
      }
      const number = numberOfRowKey(key)
      if (number !== this.#nextRecord) isComplete = false
      // Without the head, the first record that exists is the oldest one to fold.
      if (!isComplete && !this.hasRecords) head.firstRecord = number
      this.#nextRecord = number + 1
      this.#pending.addBuckets(CountTable.decode(content).buckets, head.scanIds)
    }
    return isComplete
  }

  /** Whether any record has not been folded. */
  get hasRecords(): boolean {
    return this.#nextRecord > this.#head.firstRecord
  }

  /** Adds a change to the open batch. */
  add(bucket: string, partition: number, { keys, expiring, bytes }: Count): void {
    const scanId = this.#head.scanIds[partition]
    assert(scanId !== undefined, 'the partition exists')
    this.#open.add(bucket, partition, { scanId, keys, expiring, bytes })
  }

  /** Replaces all counts of a partition by the result of a scan. */
  replace(partition: number, buckets: ReadonlyMap<string, Count>): void {
    // The incarnation is random, so the id is new even if the head was lost.
    const seed = Buffer.from(`${this.#store.dotGenerator.incarnation} ${this.#scanIdsDrawn++}`)
    this.#head.scanIds[partition] = Buffer.from(checksum64(seed)).readUInt32BE()
    this.#head.isChanged = true
    for (const [bucket, count] of buckets) this.add(bucket, partition, count)
    // An empty change starts a batch. Without one, the counts of many buckets would pile up in memory.
    if (this.#open.buckets.size > pendingMax.buckets) void this.#store.changeSystemRows([])
  }

  /** Returns the rows that complete the batch that is about to be written. */
  closeBatch(): SystemRowChange[] {
    const head = this.#head
    if (this.#open.cellCount === 0 && !head.isChanged) return []
    // A changed head gets a record too, so that a gap in the numbers reveals its loss.
    const key = countChangesKey(this.#nextRecord++)
    const changes: SystemRowChange[] = [{ type: 'put', key, content: this.#open.encode() }]
    if (head.isChanged)
      changes.push({ type: 'put', key: countChangesRange.from, content: head.encode() })
    head.isChanged = false
    const { buckets, cellCount } = this.#pending.addBuckets(this.#open.buckets, head.scanIds)
    this.#open = new CountTable()
    const isLarge = buckets.size > pendingMax.buckets || cellCount > pendingMax.cells
    if (isLarge || this.#nextRecord - head.firstRecord > pendingMax.records) this.queueFold()
    return changes
  }

  /** Visits the rows of up to `limit` names, and then their changes. Returns the next name, or null at the end. */
  async visit(names: NameRange, limit: number, visitor: CountVisitor): Promise<Buffer | null> {
    // A recount that ends during the scan must not count its partition twice.
    const scanIds = this.#head.scanIds.slice()
    const visitTable = (table: CountTable, isWanted: (bucket: string) => boolean) => {
      for (const [bucket, cells] of table.buckets) {
        if (!isWanted(bucket)) continue
        for (const [partition, cell] of cells) {
          if (cell.scanId === scanIds[partition]) visitor(bucket, partition, cell)
        }
      }
    }
    const to = names.to === null ? countsRange.to : countRowKey(names.to)
    let from: Buffer | null = countRowKey(names.from)
    for (let left = limit; from !== null && left > 0; left -= sliceRowsMax) {
      const slice = await this.#store.scanReadableSystemRows(
        { from, to },
        Math.min(left, sliceRowsMax)
      )
      for (const { content } of slice.rows) visitTable(CountTable.decode(content), () => true)
      from = slice.next
    }
    const nextName = from?.subarray(countsRange.from.length) ?? null
    const first = latin1Of(names.from)
    const end = latin1Of(nextName ?? names.to ?? afterAllNames)
    const isInRange = (bucket: string) => nameOf(bucket) >= first && nameOf(bucket) < end
    for (const table of [this.#pending, this.#open]) visitTable(table, isInRange)
    return nextName
  }

  /** Folds the records in the background. After a failure, a later batch tries again. */
  queueFold(): void {
    if (this.#isFoldQueued) return
    this.#isFoldQueued = true
    void this.#mutex
      .run(() => this.#fold())
      .catch(() => {})
      .then(() => {
        this.#isFoldQueued = false
      })
  }

  /** Adds the recorded changes to the rows, and deletes their records. */
  async #fold(): Promise<void> {
    const head = this.#head
    const folded = this.#pending
    const end = this.#nextRecord
    assert(head.firstRecord <= end, 'the records to fold begin before their end')
    this.#pending = new CountTable()
    try {
      const names = [...Map.groupBy(folded.buckets, ([bucket]) => nameOf(bucket))]
      const changes: SystemRowChange[] = []
      for (let at = 0; at < names.length; at += sliceRowsMax) {
        const rows = names.slice(at, at + sliceRowsMax).map(async ([name, generations]) => {
          const key = countRowKey(latin1Bytes(name))
          const { buckets } = await this.#fetch(key)
          const content = new CountTable()
            .addBuckets([...buckets, ...generations], head.scanIds)
            .encode()
          changes.push(content.length === 0 ? { type: 'del', key } : { type: 'put', key, content })
        })
        await Promise.all(rows)
      }
      const records = Array.from({ length: end - head.firstRecord }, (_, i) =>
        countChangesKey(head.firstRecord + i)
      )
      void this.#store.changeSystemRows(changes.concat(deletionsOf(records)))
      head.firstRecord = end
      head.isChanged = true
    } catch (thrown) {
      this.#pending.addBuckets(folded.buckets, head.scanIds)
      throw thrown
    }
  }

  async #fetch(rowKey: Buffer): Promise<CountTable> {
    // The loader queues its operations by object. No client can name this one, because its key is empty.
    const queue = makeObjectKey(Buffer.alloc(8), rowKey, noBytes)
    const needs = { row: false, systemRows: () => [{ key: rowKey }] }
    const content = await this.#store.withRows(queue, needs, () =>
      this.#store.readSystemRow(rowKey)
    )
    return CountTable.decode(content)
  }

  get #store(): Store {
    assert(this.#loadedStore !== null, 'the counts are loaded before they are used')
    return this.#loadedStore
  }
}

/** Returns the name of a stored bucket, without its generation. Both are in Latin-1. */
function nameOf(bucket: string): string {
  return latin1Of(nameBytesOf(latin1Bytes(bucket)))
}
