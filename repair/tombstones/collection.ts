import {
  type ObjectKey,
  parseTombstoneRowKey,
  rowAfter,
  tombstoneRange
} from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import { withoutCollectable } from '../../storage/versions/merge.ts'
import {
  type ConflictMode,
  deadForMs,
  isLive,
  type Version
} from '../../storage/versions/version.ts'
import type { Watermarks } from './watermarks.ts'

export interface CollectionOptions {
  readonly store: Store
  readonly watermarks: Pick<Watermarks, 'collectable' | 'flush' | 'reports'>
  readonly modeOf: (key: ObjectKey) => ConflictMode
  /** The earliest clock among the partition's replicas; 0 until all of them are known. */
  readonly nowMsOf: (partition: number) => number
  readonly partitions: number
  /** The minimum age of a collected tombstone. Safety does not depend on it. */
  readonly graceMs: number
  readonly isReplica: (partition: number) => boolean
  /** A number that grows with every change of the partition's rows. Without it, no sweep is skipped. */
  readonly changesIn?: (partition: number) => number
}

type Waiting = Record<'waitingForGrace' | 'notProven', number>
type Verdict = 'collect' | 'live' | keyof Waiting

/** What a sweep has found in a partition. */
interface Sweep extends Waiting {
  /** `changesIn` at its start. */
  readonly changes: number | undefined
  /** The time before which a sweep of the same rows collects nothing. */
  dueMs: number
}

const rowsAtOnce = 64
/** The scrub may have restored entries of the index meanwhile. */
const skipMsMax = 900_000
const noneWaiting = (): Waiting => ({ waitingForGrace: 0, notProven: 0 })

/** Sweeps the tombstone index and deletes the dead versions that the watermark covers. */
export class Collection {
  readonly #options: CollectionOptions
  /** The result of the last complete sweep of each partition. */
  readonly #swept = new Map<number, Sweep>()
  #partition = 0
  #from: Buffer | null = null
  #current: Sweep | null = null
  #collected = 0

  constructor(options: CollectionOptions) {
    this.#options = options
  }

  /** Counts tombstones and expired versions. `collected` counts since startup. */
  get counts(): Readonly<Waiting & { held: number; collected: number }> {
    const sum = noneWaiting()
    for (const { waitingForGrace, notProven } of this.#swept.values()) {
      sum.waitingForGrace += waitingForGrace
      sum.notProven += notProven
    }
    return { held: sum.waitingForGrace + sum.notProven, collected: this.#collected, ...sum }
  }

  /**
   * Continues the sweep for up to `rowsMax` rows, and resolves with whether it has finished the last
   * partition. Calls must not overlap. Errors: `overloaded`, or the store's failure.
   */
  async collectSome(rowsMax: number): Promise<boolean> {
    const { partitions, isReplica, nowMsOf, changesIn } = this.#options
    for (let left = rowsMax; left > 0; ) {
      if (this.#partition === partitions) {
        this.#partition = 0
        return true
      }
      const [last, changes] = [this.#swept.get(this.#partition), changesIn?.(this.#partition)]
      const nowMs = nowMsOf(this.#partition)
      const isUnchanged = last !== undefined && changes !== undefined && last.changes === changes
      if (!isReplica(this.#partition)) this.#finishPartition(undefined)
      else if (isUnchanged && nowMs < last.dueMs) this.#finishPartition(last)
      else {
        this.#current ??= { ...noneWaiting(), changes, dueMs: nowMs + skipMsMax }
        left -= await this.#collectSlice(this.#current, Math.min(left, rowsAtOnce))
      }
    }
    return false
  }

  #finishPartition(sweep: Sweep | undefined): void {
    if (sweep === undefined) this.#swept.delete(this.#partition++)
    else this.#swept.set(this.#partition++, sweep)
    this.#from = null
    this.#current = null
  }

  async #collectSlice(sweep: Sweep, limit: number): Promise<number> {
    const { store, partitions, nowMsOf } = this.#options
    const { from, to } = tombstoneRange(this.#partition, partitions)
    const range = { from: this.#from ?? from, to }
    const { rows, next } = await store.scanReadableSystemRows(range, limit)
    const nowMs = nowMsOf(this.#partition)
    for (const { key } of rows) {
      this.#collectRow(sweep, key, nowMs)
      // If the next row throws, the sweep must not count this one again.
      this.#from = rowAfter(key)
    }
    this.#from = next
    if (next === null) this.#finishPartition(sweep)
    return Math.max(1, rows.length)
  }

  #collectRow(sweep: Sweep, indexKey: Buffer, nowMs: number): void {
    const { store, watermarks, modeOf } = this.#options
    // Once the tombstone is gone, only the stored watermark keeps its value from returning.
    watermarks.flush()
    const key = parseTombstoneRowKey(indexKey)
    const { result } = store.mutate(
      key,
      (row) => {
        const held = row?.versions ?? []
        const verdicts = held.map((version) => this.#judge(version, nowMs))
        for (const version of held) sweep.dueMs = Math.min(sweep.dueMs, this.#dueMs(version, nowMs))
        if (!verdicts.includes('collect')) return { next: null, result: verdicts }
        const mayGo = (version: Version) => this.#judge(version, nowMs) === 'collect'
        const versions = withoutCollectable(held, modeOf(key), mayGo)
        if (versions === held) {
          // A twin in the row has not reached all replicas yet.
          for (const version of held) watermarks.reports.noteOrphans(version)
          return {
            next: null,
            result: verdicts.map((one) => (one === 'collect' ? 'notProven' : one))
          }
        }
        // The next write needs a new actor, or its interval would cover the collected dots.
        return { next: { versions, localActor: null }, result: verdicts }
      },
      // Drops the index entry of a vanished row. The scrub restores missing entries.
      (outcome) => (outcome.result.length > 0 ? [] : [{ type: 'del', key: indexKey }])
    )
    for (const verdict of result) {
      if (verdict === 'collect') this.#collected++
      else if (verdict !== 'live') sweep[verdict]++
    }
  }

  /** When the version expires, or its grace period ends. */
  #dueMs(version: Version, nowMs: number): number {
    if (isLive(version, nowMs)) return version.expiresAtMs || Number.POSITIVE_INFINITY
    return nowMs === 0 ? 0 : nowMs + this.#options.graceMs - deadForMs(version, nowMs)
  }

  #judge(version: Version, nowMs: number): Verdict {
    const { watermarks, graceMs } = this.#options
    if (isLive(version, nowMs)) return 'live'
    if (nowMs === 0) return 'notProven'
    if (deadForMs(version, nowMs) < graceMs) return 'waitingForGrace'
    if (watermarks.collectable(this.#partition, version, nowMs)) return 'collect'
    watermarks.reports.noteOrphans(version)
    return 'notProven'
  }
}
