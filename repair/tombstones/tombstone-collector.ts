import { assert } from '../../core/assert.ts'
import { allPartitions } from '../../ring/ring.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import { documentDueMs, dueTimeOf } from '../../storage/rows/due-index.ts'
import {
  type DueEntry,
  type DueKind,
  dueKinds,
  dueRange,
  dueRowKey,
  type ObjectKey,
  parseDueRowKey
} from '../../storage/rows/keys.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import { rowUncached } from '../../storage/rows/row-loader.ts'
import type { NewRow } from '../../storage/rows/row-operations.ts'
import type { Store } from '../../storage/rows/store.ts'
import {
  isLive,
  type Version,
  withoutCollectable,
  withoutExpiredValues
} from '../../storage/versions/version.ts'
import { type CollectionRuleOptions, collectionVerdict } from './collection-rule.ts'
import { CollectionWait, DueBacklog } from './due-backlog.ts'

export interface TombstoneCollectorOptions extends CollectionRuleOptions {
  readonly store: Store
  /** Returns the partition's Merkle tree. The scheduler compares a partition if its count of `changes` has grown. */
  readonly treeOf: (partition: number) => { changes: number }
  /** Stages the partition's first checkpoint. See `TreeCheckpoints.writeFirst`. */
  readonly writeFirstCheckpoint: (partition: number) => void
  /** The cluster's time, or 0 while it is unconfirmed. */
  readonly agreedMs: () => number
  readonly partitions: number
  readonly isReplica: (partition: number) => boolean
  /** Called for each dead version, before its removal is staged. */
  readonly onCollect: (key: ObjectKey, partition: number, version: Version) => void
  /** Tries to supersede the states of a deleted or expired document with a plain tombstone. */
  readonly endDocument: (key: ObjectKey) => Promise<void>
  /** Tries to replace the versions of consistent keys by versions without the receipts whose window is over. */
  readonly evictReceipts: (keys: readonly ObjectKey[]) => Promise<void>
}

interface TombstoneCounts {
  /** The number of keys that have a tombstone. */
  readonly held: number
  /** Those of them that wait for the watermark or for hints. */
  readonly notProven: number
  /** The rest, whose grace period has not ended. */
  readonly waitingForGrace: number
  /** The number of tombstones that were collected since the node started. */
  readonly collected: number
}

/** The collector's progress in one of the due indexes. */
interface IndexQueue {
  readonly kind: DueKind
  /** An entry is due this long after its time. */
  readonly delayMs: number
  /**
   * Each entry before this time is in `backlog` or in a planned visit. Scans start here, so that they need not step over
   * the deletion markers that LevelDB keeps for the collected entries.
   */
  frontierMs: number
  /** No entry from the frontier on has an earlier time. */
  nextMs: number
  readonly backlog: DueBacklog
}

/** A range of an index that remains to be read. */
interface IndexVisit {
  /** Null once the range has been read to its end. */
  from: Buffer | null
  readonly to: Buffer
  /** No entry that the visit has yet to judge has an earlier time. */
  firstMs: number
  /** The partitions whose entries are visited again. Null for a range that is read for the first time. */
  readonly partitions: ReadonlySet<number> | null
}

/** The visits that remain in one index. */
interface Round {
  readonly queue: IndexQueue
  readonly visits: IndexVisit[]
}

/** The rows of this many entries are read at once. Reads are served in order, so a client's read may wait for them. */
const entriesAtOnceMax = 4096
const documentsAtOnceMax = 32
/** A document that could not be ended, or a key that still has its old receipts, waits for a quarter of the time that it has been due, within these bounds. */
const retryMs = { min: 1000, max: 600_000 }

/**
 * Turns expired values into tombstones, and deletes the tombstones that are past their grace period and covered by the
 * watermark. It also has old receipts evicted. It reads only the index entries that are due.
 */
export class TombstoneCollector {
  /** The totals since the node started. `added` counts the index entries of writes, and `visited` the rows that were read. */
  readonly counters = { added: 0, visited: 0, expired: 0, collected: 0 }
  readonly #options: TombstoneCollectorOptions
  readonly #queues: Readonly<Record<DueKind, IndexQueue>>
  /** A round handles the due expiries, then the due tombstones, and then the due receipts. */
  #round: Round | null = null
  /** The value of `expiredBeforeMs` when the round began. */
  #roundFromMs = 0
  /** True while the collector itself changes a row. The index entries that this adds do not count as those of writes. */
  #isChangingRow = false
  /** The due documents of the slice that is being visited. */
  readonly #documents: ObjectKey[] = []
  /** The keys of that slice whose receipts are due. */
  readonly #keysWithReceipts: ObjectKey[] = []

  constructor(options: TombstoneCollectorOptions) {
    this.#options = options
    const queue = (kind: DueKind, delayMs: number): IndexQueue => {
      return { kind, delayMs, frontierMs: 0, nextMs: 0, backlog: new DueBacklog() }
    }
    this.#queues = {
      expiry: queue('expiry', 0),
      tombstone: queue('tombstone', options.graceMs),
      receipts: queue('receipts', 0)
    }
    options.store.dueIndex.onAdded = (entry) => this.#noteAdded(entry)
  }

  get counts(): TombstoneCounts {
    const { store, isReplica, partitions } = this.#options
    const held = store.dueIndex.tombstones
    // Until the time is confirmed, no entry is visited, and every tombstone waits for other nodes.
    const hasClock = allPartitions({ partitions }).some((one) => this.#nowMsOf(one) !== null)
    const unproven = hasClock ? this.#queues.tombstone.backlog.count(isReplica) : held
    const notProven = Math.min(held, unproven)
    const { collected } = this.counters
    return { held, notProven, waitingForGrace: held - notProven, collected }
  }

  /**
   * How long ago the grace period of the oldest tombstone ended, or 0 if no tombstone is overdue. It is an upper bound, because
   * the backlog knows only spans of time. Null until the time is confirmed and the index has been read after a start.
   */
  get overdueMs(): number | null {
    const { store, isReplica, agreedMs } = this.#options
    if (store.dueIndex.tombstones === 0) return 0
    const queue = this.#queues.tombstone
    const visits = this.#round?.queue === queue ? this.#round.visits : []
    const unjudgedMs = Math.min(queue.nextMs, ...visits.map(({ firstMs }) => firstMs))
    const oldestMs = Math.min(unjudgedMs, queue.backlog.firstMs(isReplica))
    const nowMs = agreedMs()
    return nowMs === 0 || oldestMs === 0 ? null : Math.max(0, nowMs - oldestMs - queue.delayMs)
  }

  /** Every value in this node's partitions that expires before this time has become a tombstone. May be infinite. */
  get expiredBeforeMs(): number {
    const { nextMs, backlog } = this.#queues.expiry
    const waitingMs = Math.min(nextMs, backlog.firstMs(this.#options.isReplica))
    return this.#round?.queue.kind === 'expiry' ? Math.min(waitingMs, this.#roundFromMs) : waitingMs
  }

  /** Whether the receipts of some key fall due within `ms` of now. */
  hasReceiptsDueWithin(ms: number): boolean {
    const { nextMs } = this.#queues.receipts
    return nextMs > 0 && Math.abs(nextMs - this.#options.agreedMs()) <= ms
  }

  /**
   * Handles up to `entriesMax` due entries, and resolves with whether the round is finished. Calls must not overlap.
   * Errors: `overloaded`, or the store's failure. The next round then visits the omitted entries.
   */
  async collectSome(entriesMax: number): Promise<boolean> {
    let left = entriesMax
    while (left > 0) {
      if (this.#round === null) {
        this.#roundFromMs = this.expiredBeforeMs
        this.#round = this.#plan(this.#queues.expiry)
      }
      const { queue, visits } = this.#round
      const [visit] = visits
      const nextKind = dueKinds[dueKinds.indexOf(queue.kind) + 1]
      if (visit !== undefined) {
        left -= await this.#visitSlice(visit, Math.min(left, entriesAtOnceMax))
        if (visit.from !== null) continue
        if (visit.partitions === null) await this.#findNext(queue)
        visits.shift()
      } else if (nextKind !== undefined) {
        this.#round = this.#plan(this.#queues[nextKind])
      } else {
        this.#round = null
        return true
      }
    }
    return false
  }

  /** Makes sure that a new index entry is visited, even if it lies behind the frontier. */
  #noteAdded(entry: DueEntry): void {
    const queue = this.#queues[entry.kind]
    if (!this.#isChangingRow) this.counters.added++
    if (entry.timeMs < queue.frontierMs) this.#waitOf(entry).hasUnjudged = true
    else queue.nextMs = Math.min(queue.nextMs, entry.timeMs)
  }

  /** Plans visits to the spans whose wait is over, and to the entries that have become due. It moves the frontier past those. */
  #plan(queue: IndexQueue): Round {
    const { watermarks, mayHaveHints, partitions } = this.#options
    const { kind, delayMs, backlog } = queue
    if (backlog.isEmpty && queue.nextMs === Infinity) return { queue, visits: [] }
    const clocks = allPartitions({ partitions }).map((partition) => this.#nowMsOf(partition))
    const released = backlog.release((partition, wait, lastMs) => {
      const nowMs = clocks[partition] ?? null
      if (nowMs === null) return false
      if (nowMs >= wait.untilMs) return true
      if (wait.hasUnjudged && nowMs >= lastMs + delayMs) return true
      if (wait.awaitsHints && !mayHaveHints(partition)) return true
      return wait.dots.values().some((dot) => watermarks.atOrBelow(partition, dot))
    })
    const visits = released.map((span): IndexVisit => {
      const { from, to } = dueRange(kind, span.firstMs, span.lastMs + 1)
      return { from, to, firstMs: span.firstMs, partitions: span.partitions }
    })
    const running = clocks.filter((nowMs) => nowMs !== null)
    if (running.length === 0) return { queue, visits }
    const dueMs = Math.floor(running.reduce((a, b) => Math.max(a, b)) - delayMs)
    if (queue.nextMs <= dueMs && dueMs > 0) {
      const { from, to } = dueRange(kind, queue.nextMs, dueMs + 1)
      visits.push({ from, to, firstMs: queue.nextMs, partitions: null })
      queue.frontierMs = dueMs + 1
      queue.nextMs = Infinity
    }
    return { queue, visits }
  }

  /** Looks up the first entry that is not due, so that the index is not read again before then. */
  async #findNext(queue: IndexQueue): Promise<void> {
    const { store } = this.#options
    const { to, from: first } = dueRange(queue.kind, queue.frontierMs)
    let from: Buffer | null = first
    // A scan that meets a damaged block returns no row, and continues behind it.
    while (from !== null) {
      const { rows, next } = await store.scanReadableSystemRows({ from, to }, 1)
      const [row] = rows
      if (row !== undefined) {
        queue.nextMs = Math.min(queue.nextMs, parseDueRowKey(row.key).timeMs)
        break
      }
      from = next
    }
    const isEmpty = queue.backlog.isEmpty && queue.nextMs === Infinity
    if (isEmpty && queue.kind === 'tombstone') store.dueIndex.noteNoTombstones()
  }

  /** Visits the next entries of a range. Resolves with their number, and with at least 1, so that every slice counts as work. */
  async #visitSlice(visit: IndexVisit, limit: number): Promise<number> {
    const { store, endDocument, evictReceipts } = this.#options
    const { from, to } = visit
    // The previous slice was the last, and has failed after its scan.
    if (from === null) return 1
    const { rows, next } = await store.scanReadableSystemRows({ from, to }, limit)
    visit.from = next
    const entries = rows
      .map(({ key }) => parseDueRowKey(key))
      .filter((entry) => visit.partitions?.has(this.#partitionOf(entry)) ?? true)
    visit.firstMs = entries[0]?.timeMs ?? visit.firstMs
    const outcomes = await Promise.allSettled(entries.map((entry) => this.#visit(entry)))
    while (this.#documents.length > 0) {
      const keys = this.#documents.splice(0, documentsAtOnceMax)
      await Promise.allSettled(keys.map((key) => endDocument(key)))
    }
    if (this.#keysWithReceipts.length > 0) await evictReceipts(this.#keysWithReceipts.splice(0))
    if (!store.hasRoom) await store.written()
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
    return Math.max(1, rows.length)
  }

  /** Collects what is due in the entry's row, or deletes the entry if it is stale. After a failure, the entry waits in the backlog. */
  async #visit(entry: DueEntry): Promise<void> {
    const { store } = this.#options
    try {
      if (this.#dueAt(entry) === null) return this.#postpone(entry)
      if (await store.withRows(entry.key, rowUncached, () => this.#collectRow(entry))) return
      const systemRows = () => [{ key: dueRowKey(entry), bytes: 0 }]
      await store.withRows(entry.key, { row: true, systemRows }, () => this.#dropIfStale(entry))
    } catch (thrown) {
      this.#postpone(entry)
      throw thrown
    }
  }

  /** The time of the entry's partition, or null if the entry is not due by that clock. */
  #dueAt(entry: DueEntry): number | null {
    const nowMs = this.#nowMsOf(this.#partitionOf(entry))
    const dueMs = entry.timeMs + this.#queues[entry.kind].delayMs
    return nowMs !== null && nowMs >= dueMs ? nowMs : null
  }

  /** Leaves an entry in the backlog without judging its row. */
  #postpone(entry: DueEntry): void {
    const wait = this.#waitOf(entry)
    wait.hasUnjudged = true
    wait.count++
  }

  /** Reduces the entry's row, which must be loaded. Returns false if the entry does not belong to that row. */
  #collectRow(entry: DueEntry): boolean {
    const { store, watermarks } = this.#options
    const nowMs = this.#dueAt(entry)
    if (nowMs === null) {
      this.#postpone(entry)
      return true
    }
    assert(this.#options.isReplica(this.#partitionOf(entry)), 'only a replica collects tombstones')
    // Once the tombstone is gone, only the stored watermark keeps its value from returning.
    watermarks.flush()
    if (entry.kind !== 'receipts') this.#options.writeFirstCheckpoint(this.#partitionOf(entry))
    const wait = new CollectionWait()
    this.counters.visited++
    this.#isChangingRow = true
    const tree = this.#options.treeOf(this.#partitionOf(entry))
    const { changes } = tree
    try {
      const { row, result } = store.shrink(entry.key, (current) => {
        if (current === null || !belongsTo(entry, current)) return { next: null, result: false }
        return { next: this.#reduce(entry, current, nowMs, wait), result: true }
      })
      wait.count = 1
      if (belongsTo(entry, row)) this.#waitOf(entry).include(wait)
      return result
    } finally {
      this.#isChangingRow = false
      // The tree's count of changes is restored. Every replica makes this change by itself, so it is no reason for a session.
      tree.changes = changes
    }
  }

  /** Deletes the entry of a lost or damaged row. The scrub restores it if the row becomes readable again. */
  #dropIfStale(entry: DueEntry): void {
    const { store } = this.#options
    store.mutate(
      entry.key,
      () => ({ next: null, result: null }),
      ({ row }) => {
        const isStale = !belongsTo(entry, row) && store.readSystemRow(dueRowKey(entry)) !== null
        return isStale ? [store.dueIndex.remove(entry)] : []
      }
    )
  }

  /** Returns the reduced row, or null if it stays as it is. Adds to `wait` what its dead versions wait for. */
  #reduce(entry: DueEntry, row: Row, nowMs: number, wait: CollectionWait): NewRow | null {
    const { key } = entry
    const partition = this.#partitionOf(entry)
    const held = row.versions
    if (entry.kind === 'receipts') {
      this.#keysWithReceipts.push(key)
      wait.untilMs = retryTimeOf(entry.timeMs, nowMs)
      return null
    }
    this.#noteDocument(entry, row, nowMs, wait)
    const collectable = new Set<Version>()
    for (const version of held) {
      const verdict = collectionVerdict(this.#options, key, partition, version, nowMs)
      if (verdict.kind === 'collectable') collectable.add(version)
      if (verdict.kind === 'awaitsProof') this.#options.watermarks.reports.noteOrphans(version)
      wait.add(verdict)
    }
    const staying = withoutCollectable(held, (version) => collectable.has(version))
    const versions = withoutExpiredValues(staying, nowMs)
    // The states of an expired document stay while a replica is down, and must not fill a quota meanwhile.
    const hasExpired = documentDueMs('expiry', versions) + retryMs.min <= nowMs
    if (versions === held && (!hasExpired || row.hasExpired)) return null
    this.counters.expired += countValues(held) - countValues(versions)
    for (const version of collectable) {
      assert(!isLive(version, nowMs), 'only a dead version is collected')
      this.counters.collected++
      this.#options.onCollect(key, partition, version)
    }
    // After a collection, the next write needs a new actor, or its interval would cover the collected dots.
    return { versions, localActor: staying === held ? row.localActor : null, hasExpired }
  }

  /** Queues a document that is due to be ended, and sets the time of the next visit in case that fails. */
  #noteDocument(
    { kind, key }: DueEntry,
    { versions }: Row,
    nowMs: number,
    wait: CollectionWait
  ): void {
    const dueMs = documentDueMs(kind, versions) + this.#queues[kind].delayMs
    wait.untilMs = Math.max(dueMs, retryTimeOf(dueMs, nowMs))
    if (dueMs <= nowMs) this.#documents.push(key)
  }

  #waitOf(entry: DueEntry): CollectionWait {
    return this.#queues[entry.kind].backlog.waitOf(entry.timeMs, this.#partitionOf(entry))
  }

  /** The cluster's time. Null if nothing may be collected, because the time is unconfirmed or this node is no replica. */
  #nowMsOf(partition: number): number | null {
    const { isReplica, agreedMs } = this.#options
    if (!isReplica(partition)) return null
    const nowMs = agreedMs()
    return nowMs > 0 ? nowMs : null
  }

  #partitionOf({ key }: DueEntry): number {
    return partitionOf(key.ringPosition, this.#options.partitions)
  }
}

function retryTimeOf(dueMs: number, nowMs: number): number {
  return nowMs + Math.min(retryMs.max, Math.max(retryMs.min, (nowMs - dueMs) / 4))
}

function countValues(versions: readonly Version[]): number {
  return versions.filter(({ tombstone }) => !tombstone).length
}

/** Whether the row still has the due time under which the entry was indexed. */
function belongsTo({ kind, timeMs }: DueEntry, row: Row | null): boolean {
  return dueTimeOf(kind, row) === timeMs
}
