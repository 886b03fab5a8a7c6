import { assert } from '../../core/assert.ts'
import {
  ByteReader,
  ByteWriter,
  compareBytes,
  latin1Bytes,
  latin1Of,
  noBytes
} from '../../core/bytes.ts'
import { checksum64 } from '../../core/hash.ts'
import { leavesPerPartition, sliceRowsMax } from '../../core/limits.ts'
import { increaseCount } from '../../core/maps.ts'
import type { MerkleTrees, RowFollower } from '../merkle/merkle-trees.ts'
import {
  countChangesKey,
  countChangesRange,
  countRowKey,
  countsRange,
  makeObjectKey,
  type ObjectKey
} from '../rows/keys.ts'
import type { Row } from '../rows/row-codec.ts'
import type { ScannedRow } from '../rows/row-reader.ts'
import type { Slice } from '../rows/staged-rows.ts'
import type { Store } from '../rows/store.ts'
import { nameBytesOf } from '../rows/stored-bucket.ts'
import { deletionsOf, type SystemRowChange } from '../rows/system-rows.ts'
import { valueBytesOf } from '../versions/object-codec.ts'
import { liveVersions } from '../versions/version.ts'
import { addCount, type Count, CountTable, isZeroCount, noCount } from './count-table.ts'

/** The counts of some buckets, summed over some partitions. */
export interface CountSlice {
  /** In the order of the names. A name appears once for each generation that has keys. */
  readonly counts: readonly (Readonly<Count> & { readonly bucket: Buffer })[]
  /** The name at which to continue; null at the end. */
  readonly next: Buffer | null
}

/** The names [from, to) as UTF-8. Without `to`, the range has no end. */
export interface NameRange {
  readonly from: Uint8Array
  readonly to: Uint8Array | null
}

/** A scan of one partition's rows, which has counted those before `cursor`. */
interface Recount {
  cursor: Buffer
  readonly buckets: Map<string, Count>
}

/** The changes are folded into the rows beyond any of these limits, which bound the memory and the work of a start. */
const pendingMax = { buckets: 2048, cells: 65_536, records: 8192 }
const numberBytes = 6
const partitionBytes = 5

/**
 * Counts the live keys of each bucket and their bytes, by partition (decision 0067). A write must not read a counter,
 * so each batch records its changes, and the records are folded into one row for each name later.
 *
 * If rows may have changed unseen, the partition is *in doubt* until a scan has counted it again. The result gets a new
 * *stamp*, which voids the partition's former cells in all rows at once.
 *
 *   e | name       ->   a CountTable with the generations of that name
 *   g              ->   the number of the first record 6 | for each partition: stamp 4 | in doubt 1
 *   g | number 6   ->   a CountTable with the changes of one batch
 */
export class BucketCounts implements RowFollower {
  readonly #trees: MerkleTrees
  readonly #stamps: Uint32Array
  readonly #doubted = new Set<number>()
  readonly #recounts = new Map<number, Recount>()
  /** The totals that the last scan of a partition found, with all changes since. */
  readonly #scanned = new Map<number, Count>()
  /** The live keys of all buckets, by partition. */
  readonly #live = new Map<number, number>()
  /** The changes of the open batch, and those of the records from `#first` on. */
  #open = new CountTable()
  #pending = new CountTable()
  #first = 0
  #next = 0
  #isHeadChanged = false
  #isFoldQueued = false
  #stampsDrawn = 0
  /** Reads and folds take turns, because a fold moves counts from memory to the rows. */
  #lastTurn: Promise<unknown> = Promise.resolve()
  #loaded: Store | null = null

  constructor(trees: MerkleTrees) {
    this.#trees = trees
    this.#stamps = new Uint32Array(trees.partitions)
    trees.followers.add(this)
  }

  /** Reads the head and the records, and adds up the live keys. Call it before the trees are loaded and any object is written. */
  async load(store: Store): Promise<void> {
    this.#loaded = store
    const head = await store.fetchSystemRow(countChangesRange.from)
    const hasHead = head?.length === numberBytes + partitionBytes * this.#stamps.length
    if (hasHead) this.#readHead(new ByteReader(head))
    this.#isHeadChanged = !hasHead
    let isComplete = hasHead || store.isNew
    this.#next = this.#first
    const records = { ...countChangesRange, from: countChangesKey(this.#first) }
    for await (const { key, content } of store.systemRowsIn(records, { skipsUnreadable: true })) {
      isComplete &&= content !== null
      if (content === null) continue
      const number = key.readUIntBE(1, numberBytes)
      isComplete &&= number === this.#next
      if (!isComplete && this.#next === this.#first) this.#first = number
      this.#next = number + 1
      this.#pending.addBuckets(CountTable.decode(content).buckets, this.#stamps)
    }
    await this.#visit({ from: noBytes, to: null }, Infinity, (_, partition, { keys }) =>
      increaseCount(this.#live, partition, keys)
    )
    if (isComplete) return
    this.doubtAll()
    // The fold removes the gap, which the next start would otherwise find again.
    if (this.#next > this.#first) this.#queueFold()
  }

  /** The partitions whose counts are estimates until their rows are scanned. */
  get doubted(): ReadonlySet<number> {
    return this.#doubted
  }

  /** The keys of a partition that have a value, in all buckets. */
  liveKeysIn(partition: number): number {
    // A count that is in doubt can be negative.
    return Math.max(0, this.#live.get(partition) ?? 0)
  }

  doubt(partition: number): void {
    this.#recounts.delete(partition)
    this.#scanned.delete(partition)
    this.#isHeadChanged ||= !this.#doubted.has(partition)
    this.#doubted.add(partition)
  }

  doubtAll(): void {
    for (const partition of this.#stamps.keys()) this.doubt(partition)
  }

  /** Counts the replacement of a row, in the tick that stages it. A missing or damaged row is null. */
  noteRow(key: ObjectKey, before: Row | null, after: Row | null): void {
    const difference = addCount({ ...countOf(after) }, countOf(before), -1)
    if (isZeroCount(difference)) return
    const { partition } = this.#trees.leafOf(key)
    const bucket = latin1Of(key.bucket)
    const change = { stamp: this.#stamps[partition] ?? 0, ...difference }
    this.#open.add(bucket, partition, change)
    increaseCount(this.#live, partition, change.keys)
    const scanned = this.#scanned.get(partition)
    if (scanned !== undefined) addCount(scanned, change)
    const recount = this.#recounts.get(partition)
    if (recount !== undefined && compareBytes(key.row, recount.cursor) < 0)
      addToSums(recount.buckets, bucket, change)
  }

  /** Uses any scan that passes over a whole partition, such as the scrub. */
  scanned(partition: number, from: Buffer, { rows }: Slice<ScannedRow>, cursor: Buffer): void {
    const whole = this.#trees.rangeOf(partition, 0, leavesPerPartition)
    if (from.equals(whole.from)) this.#recounts.set(partition, { cursor: from, buckets: new Map() })
    const recount = this.#recounts.get(partition)
    if (!recount?.cursor.equals(from)) return
    for (const { key, row } of rows) addToSums(recount.buckets, latin1Of(key.bucket), countOf(row))
    recount.cursor = cursor
    if (!cursor.equals(whole.to)) return
    this.#recounts.delete(partition)
    const total = { ...noCount }
    for (const count of recount.buckets.values()) addCount(total, count)
    this.#scanned.set(partition, total)
    this.#live.set(partition, total.keys)
    if (this.#doubted.delete(partition)) this.#replace(partition, recount.buckets)
  }

  /** Returns the rows that complete the batch that is about to be written. */
  closeBatch(): SystemRowChange[] {
    if (this.#open.cellCount === 0 && !this.#isHeadChanged) return []
    // A changed head gets a record too, so that a gap reveals its loss.
    const content = this.#open.encode()
    const changes: SystemRowChange[] = [
      { type: 'put', key: countChangesKey(this.#next++), content }
    ]
    if (this.#isHeadChanged) changes.push(this.#head())
    this.#isHeadChanged = false
    const { buckets, cellCount } = this.#pending.addBuckets(this.#open.buckets, this.#stamps)
    this.#open = new CountTable()
    const isLarge = buckets.size > pendingMax.buckets || cellCount > pendingMax.cells
    if (isLarge || this.#next - this.#first > pendingMax.records) this.#queueFold()
    return changes
  }

  /** Reads the counts of about `limit` names, summed over `partitions`. Errors: those of the store. */
  read(names: NameRange, limit: number, partitions: ReadonlySet<number>): Promise<CountSlice> {
    return this.#inTurn(async () => {
      const sums = new Map<string, Count>()
      const next = await this.#visit(names, limit, (bucket, partition, count) => {
        if (partitions.has(partition)) addToSums(sums, bucket, count)
      })
      const counts = [...sums]
        .filter(([, { keys }]) => keys !== 0)
        .map(([id, count]) => ({ bucket: latin1Bytes(id), ...count }))
        .sort((a, b) => compareBytes(nameBytesOf(a.bucket), nameBytesOf(b.bucket)))
      return { counts, next }
    })
  }

  /** Compares the stored counts of each partition with its last scan, and doubts it if they differ. */
  check(): Promise<void> {
    return this.#inTurn(async () => {
      const totals = new Map<number, Count>()
      const stamps = this.#stamps.slice()
      await this.#visit({ from: noBytes, to: null }, Infinity, (_, partition, count) =>
        addToSums(totals, partition, count)
      )
      for (const [partition, scanned] of this.#scanned) {
        const isEqual = isZeroCount(addCount({ ...scanned }, totals.get(partition) ?? noCount, -1))
        if (!isEqual && stamps[partition] === this.#stamps[partition]) this.doubt(partition)
      }
    })
  }

  get #store(): Store {
    assert(this.#loaded !== null, 'the counts are loaded before they are used')
    return this.#loaded
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#lastTurn.then(work)
    this.#lastTurn = result.catch(() => {})
    return result
  }

  /** Visits the stored cells of up to `limit` names, and then their changes. Returns the next name, or null at the end. */
  async #visit(
    names: NameRange,
    limit: number,
    visit: (bucket: string, partition: number, count: Count) => void
  ): Promise<Buffer | null> {
    // A recount that ends during the scan must not count its partition twice.
    const stamps = this.#stamps.slice()
    const visitTable = (table: CountTable, isWanted: (bucket: string) => boolean) => {
      for (const [bucket, cells] of table.buckets) {
        if (!isWanted(bucket)) continue
        for (const [partition, cell] of cells) {
          if (cell.stamp === stamps[partition]) visit(bucket, partition, cell)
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
    const next = from?.subarray(1) ?? null
    const [first, end] = [latin1Of(names.from), latin1Of(next ?? names.to ?? Buffer.of(0xff))]
    const isInRange = (bucket: string) => nameOf(bucket) >= first && nameOf(bucket) < end
    for (const table of [this.#pending, this.#open]) visitTable(table, isInRange)
    return next
  }

  #replace(partition: number, buckets: ReadonlyMap<string, Count>): void {
    // The incarnation is random, so a stamp is new even if the head was lost.
    const seed = Buffer.from(`${this.#store.dotGenerator.incarnation} ${this.#stampsDrawn++}`)
    const stamp = Buffer.from(checksum64(seed)).readUInt32BE()
    this.#stamps[partition] = stamp
    this.#isHeadChanged = true
    for (const [bucket, count] of buckets) this.#open.add(bucket, partition, { stamp, ...count })
    // Without a batch, the counts of many buckets would pile up in memory.
    if (this.#open.buckets.size > pendingMax.buckets) void this.#store.changeSystemRows([])
  }

  #queueFold(): void {
    if (this.#isFoldQueued) return
    this.#isFoldQueued = true
    // After a failure, the next batch tries again.
    void this.#inTurn(() => this.#fold())
      .catch(() => {})
      .then(() => {
        this.#isFoldQueued = false
      })
  }

  /**
   * Adds the recorded changes to the rows, and deletes their records. The batch is a barrier. Otherwise a power cut could
   * keep it, and lose objects whose changes it contains.
   */
  async #fold(): Promise<void> {
    const [folded, end] = [this.#pending, this.#next]
    this.#pending = new CountTable()
    try {
      const names = [...Map.groupBy(folded.buckets, ([bucket]) => nameOf(bucket))]
      const changes: SystemRowChange[] = []
      for (let at = 0; at < names.length; at += sliceRowsMax) {
        const rows = names.slice(at, at + sliceRowsMax).map(async ([name, generations]) => {
          const key = countRowKey(latin1Bytes(name))
          const { buckets } = await this.#fetch(key)
          const content = new CountTable()
            .addBuckets([...buckets, ...generations], this.#stamps)
            .encode()
          changes.push(content.length === 0 ? { type: 'del', key } : { type: 'put', key, content })
        })
        await Promise.all(rows)
      }
      const records = Array.from({ length: end - this.#first }, (_, i) =>
        countChangesKey(this.#first + i)
      )
      void this.#store.changeSystemRows(changes.concat(deletionsOf(records)), true)
      this.#first = end
      this.#isHeadChanged = true
    } catch (thrown) {
      this.#pending.addBuckets(folded.buckets, this.#stamps)
      throw thrown
    }
  }

  async #fetch(rowKey: Buffer): Promise<CountTable> {
    // The loader queues its operations by object. No client can name this one, because its key is empty.
    const queue = makeObjectKey(Buffer.alloc(8), rowKey, noBytes)
    const needs = { row: false, systemRows: () => [{ key: rowKey, bytes: 0 }] }
    return CountTable.decode(
      await this.#store.withRows(queue, needs, () => this.#store.readSystemRow(rowKey))
    )
  }

  #head(): SystemRowChange {
    const writer = new ByteWriter().uint48(this.#first)
    for (const [partition, stamp] of this.#stamps.entries())
      writer.uint32(stamp).uint8(Number(this.#doubted.has(partition)))
    return { type: 'put', key: countChangesRange.from, content: writer.finish() }
  }

  #readHead(reader: ByteReader): void {
    this.#first = reader.uint48()
    for (const partition of this.#stamps.keys()) {
      this.#stamps[partition] = reader.uint32()
      if (reader.uint8() === 1) this.#doubted.add(partition)
    }
  }
}

/** A value counts until the node has removed it after its expiry, so the count of a row does not depend on the time. */
function countOf(row: Row | null): Readonly<Count> {
  if (row === null) return noCount
  const live = liveVersions(row.versions, 0)
  const expiring = Number(live.every(({ expiresAtMs }) => expiresAtMs > 0))
  return live.length === 0 ? noCount : { keys: 1, expiring, bytes: valueBytesOf(live) }
}

function nameOf(bucket: string): string {
  return latin1Of(nameBytesOf(latin1Bytes(bucket)))
}

function addToSums<Key>(sums: Map<Key, Count>, key: Key, count: Count): void {
  sums.set(key, addCount(sums.get(key) ?? { ...noCount }, count))
}
