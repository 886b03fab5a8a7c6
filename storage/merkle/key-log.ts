import { assert } from '../../core/assert.ts'
import { equalBytes, latin1Bytes, ownBytes } from '../../core/bytes.ts'
import { kibi, mebi } from '../../core/limits.ts'
import {
  isMalformed,
  isObjectRowKey,
  keyLogRange,
  keyLogRowKey,
  type ObjectKey,
  parseObjectKey
} from '../rows/keys.ts'
import type { Row } from '../rows/row-codec.ts'
import type { Store } from '../rows/store.ts'
import { deletionsOf, type SystemRow } from '../rows/system-rows.ts'
import type { MerkleTrees } from './merkle-trees.ts'

/** The room for entries in a page. A key that does not fit an empty page is not logged. */
const pageBytes = 4 * kibi
const headBytes = 6
const lengthBytes = 2
/** A session reads the log of a partition again for each group of leaves, so a longer log would cost more than it saves. */
const partitionBytesMax = 64 * mebi
/** The pages in one read. Their entries take a millisecond or two to go through. */
const pagesPerSlice = 32
/** One call of `trim` deletes about this many pages at most, so that a stopping node need not wait for it. */
const deletedPagesMax = 4096

/** The log of one partition. An offset counts the bytes before an entry, as if all earlier pages were full. */
class PartitionLog {
  /** The entries before this offset are no longer part of the log. */
  start = 0
  /** The offset of the next entry. */
  end = 0
  /** The page that `end` lies in. Null until it has an entry. */
  open: Buffer | null = null
  /** The pages from `firstStored` and before `endStored` may be on the disk. */
  firstStored = 0
  endStored = 0
  /** By peer: the offset up to which the last proof with it has covered the entries. */
  readonly proven = new Map<string, number>()
}

const newPartitionLog = (): PartitionLog => new PartitionLog()

/**
 * Notes the keys of the rows that this node changes or removes, so that anti-entropy can look them up instead of reading whole
 * leaves (docs/internals/repair.md#the-key-log).
 *
 * The log is advice, and no proof depends on it. Any page may be missing, old or damaged. A page is written when it is full and
 * at a clean stop, so a crash loses the last one.
 *
 *   L | partition 2 | page 6   ->   the offset at which the log starts 6 | (length 2 | row key)*
 */
export class KeyLog {
  readonly #trees: Pick<MerkleTrees, 'leafOf' | 'partitions'>
  readonly #bytesMax: () => number
  readonly #logs = new Map<number, PartitionLog>()
  #loadedStore: Store | null = null
  #bytes = 0
  #isOmitting = false

  /** `bytesMax` returns the limit of the log. With 0, no key is logged. */
  constructor(trees: MerkleTrees, bytesMax: () => number) {
    this.#trees = trees
    this.#bytesMax = bytesMax
  }

  /** Continues the log that is on the disk. It reads only the last pages of each partition. Call it before any row changes. */
  async load(store: Store): Promise<void> {
    this.#loadedStore = store
    for (let to: Buffer | null = keyLogRange.to; to !== null;) {
      const range = { from: keyLogRange.from, to, reverse: true }
      const { rows, next } = await store.scanReadableSystemRows(range, pagesPerSlice)
      const pages = rows.map((row) => this.#pageOf(row))
      const unusable = rows.filter((_, i) => pages[i] === null).map(({ key }) => key)
      if (unusable.length > 0) void store.changeSystemRows(deletionsOf(unusable))
      for (const page of pages) if (page !== null) this.#continueWith(page)
      const last = pages.at(-1)
      to = next !== null && last ? keyLogRowKey(last.partition, 0) : next
    }
  }

  get #store(): Store {
    assert(this.#loadedStore !== null, 'the key log is loaded before it is used')
    return this.#loadedStore
  }

  /** The size of all entries, on the disk and in memory. */
  get bytes(): number {
    return this.#bytes
  }

  /** The size above which the oldest entries go, even if a replica still needs them. */
  get bytesMax(): number {
    return this.#bytesMax()
  }

  /** Logs the key of a row that was staged, if its versions have changed. A page that is full joins the same batch. */
  noteRow(key: ObjectKey, before: Row | null, after: Row | null): void {
    const { row } = key
    if (before !== null && after !== null && equalBytes(before.objectHash, after.objectHash)) return
    const entryBytes = lengthBytes + row.length
    if (this.#isOmitting || entryBytes >= pageBytes || this.bytesMax === 0) return
    const { partition } = this.#trees.leafOf(key)
    const log = this.#logs.getOrInsertComputed(partition, newPartitionLog)
    if ((log.end % pageBytes) + entryBytes >= pageBytes) {
      this.#writeOpenPage(partition, log)
      this.#leavePage(log)
    }
    log.open ??= Buffer.allocUnsafeSlow(pageBytes)
    log.open.set(row, log.open.writeUInt16BE(row.length, log.end % pageBytes))
    log.end += entryBytes
    this.#bytes += entryBytes
    this.#keepWithinLimits(log)
  }

  /** Runs `write` without logging its rows. The rows of a fill would only push the useful entries out. */
  omit(write: () => void): void {
    this.#isOmitting = true
    try {
      write()
    } finally {
      this.#isOmitting = false
    }
  }

  /** Returns the offset of the partition's next entry, for `noteProof`. */
  endOf(partition: number): number {
    return this.#logs.get(partition)?.end ?? 0
  }

  /** Records that the peer is proven to have the changes that were logged before `offset`. */
  noteProof(partition: number, peer: string, offset: number): void {
    this.#logs.get(partition)?.proven.set(peer, offset)
  }

  /**
   * Returns the distinct keys that were logged since the last proof with the peer, for each of the ascending leaves. It
   * omits the last leaves if the row keys would have more than `bytesMax` together. `pace` is awaited between two reads.
   */
  async keysSince(
    peer: string,
    { partition, leaves }: { readonly partition: number; readonly leaves: readonly number[] },
    bytesMax: number,
    pace: () => Promise<void>
  ): Promise<ObjectKey[][]> {
    const log = this.#logs.get(partition) ?? new PartitionLog()
    const since = Math.max(log.start, log.proven.get(peer) ?? 0)
    const wanted = [...leaves]
    const found = new Map(leaves.map((leaf) => [leaf, new Set<string>()]))
    let bytes = 0
    const visit = (page: Page) => {
      for (const row of rowKeysIn(page, since)) {
        const place = this.#trees.leafOf({ row })
        const ids = place.partition === partition ? found.get(place.leaf) : undefined
        if (ids === undefined) continue
        const before = ids.size
        if (ids.add(row.toString('latin1')).size > before) bytes += row.length
      }
      for (let last = wanted.at(-1); bytes > bytesMax && last !== undefined; last = wanted.at(-1)) {
        for (const id of found.get(last) ?? []) bytes -= id.length
        found.delete(last)
        wanted.pop()
      }
    }
    // The open page comes first, because it may be written and replaced during the reads.
    const openPage = pageAt(log.end)
    visit({ partition, number: openPage, start: log.start, entries: entriesOf(log) })
    const to = keyLogRowKey(partition, openPage)
    let from = pageAt(since) < openPage ? keyLogRowKey(partition, pageAt(since)) : null
    while (from !== null && wanted.length > 0) {
      const { rows, next } = await this.#store.scanReadableSystemRows({ from, to }, pagesPerSlice)
      for (const page of rows.map((row) => this.#pageOf(row))) if (page !== null) visit(page)
      from = next
      if (from !== null) await pace()
    }
    return [...found.values()].map((ids) => [...ids].map((id) => parseObjectKey(latin1Bytes(id))))
  }

  /** Drops the entries that the proofs with all of `peersOf` cover, and deletes the pages that are left without an entry. */
  async trim(peersOf: (partition: number) => readonly string[]): Promise<void> {
    let pagesLeft = deletedPagesMax
    for (const [partition, log] of this.#logs) {
      if (log.start < log.end) {
        const covered = peersOf(partition).map((peer) => log.proven.get(peer) ?? 0)
        this.#dropBefore(log, Math.min(log.end, ...covered))
        this.#keepWithinLimits(log)
      }
      if (log.start === log.end && log.open !== null) {
        this.#leavePage(log)
        this.#dropBefore(log, log.end)
      }
      while (pagesLeft > 0 && log.firstStored < Math.min(log.endStored, pageAt(log.start))) {
        pagesLeft -= await this.#deletePages(partition, log)
      }
    }
  }

  /** Stages the open pages. Call it before the store is closed. */
  save(): void {
    for (const [partition, log] of this.#logs) {
      // An empty page tells the next start that the pages before it are only waiting for their deletion.
      if (log.start < log.end || log.firstStored < log.endStored)
        this.#writeOpenPage(partition, log)
    }
  }

  /** Deletes some of the pages before the start of the log, and returns their number. */
  async #deletePages(partition: number, log: PartitionLog): Promise<number> {
    const end = pageAt(log.start)
    const from = keyLogRowKey(partition, log.firstStored)
    const range = { from, to: keyLogRowKey(partition, end) }
    const { rows, next } = await this.#store.scanReadableSystemRows(range, pagesPerSlice)
    const keys = rows.map(({ key }) => key)
    if (keys.length > 0) void this.#store.changeSystemRows(deletionsOf(keys))
    // The slice may have held only staged deletions, so the next one continues behind it.
    const lastPage = next === null ? end : pageNumberIn(next)
    log.firstStored = Math.min(end, Math.max(log.firstStored, lastPage) + 1)
    return Math.max(1, keys.length)
  }

  /** Drops the oldest entries of this partition. Keys are spread evenly, so all partitions lose theirs at about the same time. */
  #keepWithinLimits(log: PartitionLog): void {
    const excess = Math.max(this.#bytes - this.bytesMax, log.end - log.start - partitionBytesMax)
    if (excess > 0) this.#dropBefore(log, Math.min(log.end, log.start + excess))
  }

  #dropBefore(log: PartitionLog, offset: number): void {
    if (offset <= log.start) return
    this.#bytes -= offset - log.start
    log.start = offset
  }

  /** Moves the end of the log to the beginning of the next page. */
  #leavePage(log: PartitionLog): void {
    const unused = pageBytes - (log.end % pageBytes)
    log.open = null
    log.end += unused
    this.#bytes += unused
  }

  #writeOpenPage(partition: number, log: PartitionLog): void {
    const number = pageAt(log.end)
    const content = Buffer.concat([Buffer.alloc(headBytes), entriesOf(log)])
    content.writeUIntBE(log.start, 0, headBytes)
    if (log.firstStored >= log.endStored) log.firstStored = number
    log.endStored = number + 1
    const key = keyLogRowKey(partition, number)
    void this.#store.changeSystemRows([{ type: 'put', key, content }])
  }

  /** Makes a page the open one of its partition, unless the partition has a later page. */
  #continueWith({ partition, number, start, entries }: Page): void {
    if (this.#logs.has(partition)) return
    const log = new PartitionLog()
    log.open = ownBytes(Buffer.concat([entries], pageBytes))
    log.end = number * pageBytes + entries.length
    log.start = Math.max(log.end - partitionBytesMax, Math.min(start, log.end))
    log.endStored = number + 1
    this.#bytes += log.end - log.start
    this.#logs.set(partition, log)
  }

  /** Returns null if the row is damaged, or is no page that this node could have written. */
  #pageOf({ key, content }: SystemRow): Page | null {
    if (content === null || key.length !== keyLogRowKey(0, 0).length) return null
    const [partition, number] = [key.readUInt16BE(1), pageNumberIn(key)]
    const hasSize = content.length >= headBytes && content.length < headBytes + pageBytes
    if (!hasSize || partition >= this.#trees.partitions || number >= 2 ** 35) return null
    const start = content.readUIntBE(0, headBytes)
    return { partition, number, start, entries: content.subarray(headBytes) }
  }
}

interface Page {
  readonly partition: number
  readonly number: number
  /** The offset at which the log started when the page was written. */
  readonly start: number
  readonly entries: Buffer
}

function pageAt(offset: number): number {
  return Math.floor(offset / pageBytes)
}

/** Returns 0 if damage has shortened the key. */
function pageNumberIn(rowKey: Buffer): number {
  return rowKey.length < keyLogRowKey(0, 0).length ? 0 : rowKey.readUIntBE(3, 6)
}

/** Returns the entries of the open page. */
function entriesOf({ open, end }: PartitionLog): Buffer {
  return open?.subarray(0, end % pageBytes) ?? Buffer.alloc(0)
}

/** Yields the row keys of the entries from the offset `since` on. It skips an entry that is no key of an object. */
function* rowKeysIn({ number, entries }: Page, since: number): Generator<Buffer> {
  for (let at = 0; at + lengthBytes <= entries.length;) {
    const offset = number * pageBytes + at
    const first = at + lengthBytes
    at = first + entries.readUInt16BE(at)
    if (offset < since) continue
    const row = entries.subarray(first, at)
    if (isObjectRowKey(row) && !isMalformed(row)) yield row
  }
}
