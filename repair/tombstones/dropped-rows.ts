import { mebi, sliceRowsMax } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import type { Clock } from '../../core/ports.ts'
import type { IndexCheck } from '../../storage/merkle/index-check.ts'
import type { KeyLog } from '../../storage/merkle/key-log.ts'
import {
  type KeyRange,
  keysWithPrefix,
  nextIndexedBucket,
  scanIndex
} from '../../storage/rows/key-index.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import type { QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import { rowUncached } from '../../storage/rows/row-loader.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { Generations } from '../../storage/rows/stored-bucket.ts'

interface DroppedRowsOptions {
  readonly store: Store
  readonly quarantine: QuarantineStore
  readonly generations: Generations
  readonly indexCheck: Pick<IndexCheck, 'corrected'>
  readonly keyLog: Pick<KeyLog, 'omit' | 'bytesMax'>
  readonly clock: Clock
}

/** A walk is repeated this often, because it skips the blocks of the index that it cannot read. */
const walkEveryMs = 3_600_000
const bucketsAtOnce = 16
/** A walk is large once it has deleted this many rows. */
const largeWalkRows = 1024
/**
 * A walk logs at most this many bytes of keys, and at most a sixteenth of the key log. They explain a small drop to a replica
 * that has missed it. The keys of a huge bucket would push those of the other buckets out.
 */
const loggedBytesMax = 16 * mebi
const noVersions = { next: { versions: [], localActor: null }, result: null }

/**
 * Deletes the rows of earlier generations. After a start and after each drop, it walks through the stored buckets in the
 * key index. It records no progress, because the index holds exactly the rows that are left. A walk misses a row whose
 * entry was lost to damage, so a correction of the index starts another walk.
 */
export class DroppedRows {
  /** The rows deleted since the node started. */
  deleted = 0
  readonly #options: DroppedRowsOptions
  /** The latest stored bucket of the running walk, its keys that are still to be deleted, and the keys that the walk has deleted. */
  #walk: { bucket: Uint8Array | null; rest: KeyRange | null; rows: number; bytes: number } | null =
    null
  #lastWalk = { dropVersion: 0, corrected: 0, startedMs: 0 }

  constructor(options: DroppedRowsOptions) {
    this.#options = options
  }

  /** Whether this node may still hold dropped rows. */
  get isDue(): boolean {
    const { generations, indexCheck, clock } = this.#options
    const { dropVersion, corrected, startedMs } = this.#lastWalk
    if (this.#walk !== null || generations.dropVersion !== dropVersion) return true
    if (dropVersion === 0) return false
    return indexCheck.corrected !== corrected || clock.monotonic() >= startedMs + walkEveryMs
  }

  /** Whether this node is in the middle of a large drop. Its trees then differ from those of every other replica. */
  get isDropping(): boolean {
    return (this.#walk?.rows ?? 0) >= largeWalkRows
  }

  /** Takes one step of a walk, and deletes at most `rowsMax` rows. Calls must not overlap. Errors: those of the store. */
  async deleteSome(rowsMax: number): Promise<void> {
    const { store, generations, indexCheck, clock } = this.#options
    if (this.#walk === null) {
      this.#walk = { bucket: null, rest: null, rows: 0, bytes: 0 }
      this.#lastWalk = {
        dropVersion: generations.dropVersion,
        corrected: indexCheck.corrected,
        startedMs: clock.monotonic()
      }
    }
    const walk = this.#walk
    for (let visited = 0; walk.rest === null; visited++) {
      if (visited === bucketsAtOnce) return
      const bucket = await nextIndexedBucket(store, walk.bucket)
      if (bucket === null) return this.#endWalk()
      walk.bucket = bucket
      if (generations.isDropped(bucket)) walk.rest = keysWithPrefix(bucket)
    }
    const { bucket } = walk.rest
    const { keys, rest } = await scanIndex(store, walk.rest, Math.min(rowsMax, sliceRowsMax))
    await Promise.all(keys.map((key) => this.deleteRow(keyOf(bucket, key))))
    walk.rest = rest
    walk.rows += keys.length
    walk.bytes += sumOf(keys, (key) => bucket.length + key.length)
    if (!store.hasRoom) await store.written()
  }

  /** Deletes a row of another generation, even a damaged one. */
  async deleteRow(key: ObjectKey): Promise<void> {
    const { store, keyLog } = this.#options
    const remove = () => void store.shrink(key, () => noVersions)
    const isLogged = (this.#walk?.bytes ?? 0) < Math.min(loggedBytesMax, keyLog.bytesMax / 16)
    await store.withRows(key, rowUncached, isLogged ? remove : () => keyLog.omit(remove))
    this.deleted++
  }

  /** Deletes the quarantined versions of dropped buckets, and ends the walk once none is left. */
  async #endWalk(): Promise<void> {
    const { quarantine, generations } = this.#options
    if (quarantine.count > 0) {
      const found = await quarantine.list(sliceRowsMax, '', ({ key }) =>
        generations.isDropped(key.bucket)
      )
      await Promise.all(found.map(({ id }) => quarantine.drop(id)))
      if (found.length === sliceRowsMax) return
    }
    this.#walk = null
  }
}
