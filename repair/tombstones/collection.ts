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
}

type Waiting = Record<'waitingForGrace' | 'notProven', number>
type Verdict = 'collect' | 'live' | keyof Waiting

const rowsAtOnce = 64
const noneWaiting = (): Waiting => ({ waitingForGrace: 0, notProven: 0 })

/** Sweeps the tombstone index and deletes the dead versions that the watermark covers. */
export class Collection {
  readonly #options: CollectionOptions
  /** The result of the last complete sweep of each partition. */
  readonly #waiting = new Map<number, Waiting>()
  #partition = 0
  #from: Buffer | null = null
  #current = noneWaiting()
  #collected = 0

  constructor(options: CollectionOptions) {
    this.#options = options
  }

  /** Counts tombstones and expired versions. `collected` counts since startup. */
  get counts(): Readonly<Waiting & { held: number; collected: number }> {
    const sum = noneWaiting()
    for (const { waitingForGrace, notProven } of this.#waiting.values()) {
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
    const { partitions, isReplica } = this.#options
    for (let left = rowsMax; left > 0; ) {
      if (this.#partition === partitions) {
        this.#partition = 0
        return true
      }
      if (isReplica(this.#partition)) left -= await this.#collectSlice(Math.min(left, rowsAtOnce))
      else this.#finishPartition(noneWaiting())
    }
    return false
  }

  #finishPartition(waiting: Waiting): void {
    this.#waiting.set(this.#partition++, waiting)
    this.#from = null
    this.#current = noneWaiting()
  }

  async #collectSlice(limit: number): Promise<number> {
    const { store, partitions, nowMsOf } = this.#options
    const { from, to } = tombstoneRange(this.#partition, partitions)
    const range = { from: this.#from ?? from, to }
    const { rows, next } = await store.scanReadableSystemRows(range, limit)
    const nowMs = nowMsOf(this.#partition)
    for (const { key } of rows) {
      this.#collectRow(key, nowMs)
      // If the next row throws, the sweep must not count this one again.
      this.#from = rowAfter(key)
    }
    this.#from = next
    if (next === null) this.#finishPartition(this.#current)
    return Math.max(1, rows.length)
  }

  #collectRow(indexKey: Buffer, nowMs: number): void {
    const { store, watermarks, modeOf } = this.#options
    // Once the tombstone is gone, only the stored watermark keeps its value from returning.
    watermarks.flush()
    const key = parseTombstoneRowKey(indexKey)
    const { result } = store.mutate(
      key,
      (row) => {
        const held = row?.versions ?? []
        const verdicts = held.map((version) => this.#judge(version, nowMs))
        if (!verdicts.includes('collect')) return { next: null, result: verdicts }
        const mayGo = (version: Version) => verdicts[held.indexOf(version)] === 'collect'
        const versions = withoutCollectable(held, modeOf(key), mayGo)
        // The next write needs a new actor, or its interval would cover the collected dots.
        return { next: { versions, localActor: null }, result: verdicts }
      },
      // Drops the index entry of a vanished row. The scrub restores missing entries.
      (outcome) => (outcome.result.length > 0 ? [] : [{ type: 'del', key: indexKey }])
    )
    for (const verdict of result) {
      if (verdict === 'collect') this.#collected++
      else if (verdict !== 'live') this.#current[verdict]++
    }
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
