import type { AnnealError } from '../../core/errors.ts'
import type { Log, RandomSource, Timers } from '../../core/ports.ts'
import type { Database, DatabaseOperation } from './database.ts'
import type { BatchReport } from './group-commit.ts'
import type { ObjectKey, RowRange } from './keys.ts'
import type { ReadRounds } from './read-rounds.ts'
import type { Row } from './row-codec.ts'
import type { NewRow } from './row-operations.ts'
import type { SystemRowChange } from './system-rows.ts'

export interface StoreOptions {
  readonly database: Database
  /** The memory for cached object rows. Every write reads the row that it replaces. With 0, no rows are cached. */
  readonly rowCacheBytes: number
  /** The same for large values. */
  readonly valueCacheBytes: number
  /** The store schedules its commits with these timers. */
  readonly timers: Timers
  readonly readRounds: ReadRounds
  readonly random: RandomSource
  readonly log: Log
  /** The most bytes that may wait to be written. The operations that wait for reads have the same limit. */
  readonly pendingBytesMax: number
  /** The most threads of the pool that reads may occupy. */
  readonly readsInFlightMax: number
  /** Computes an object's key from its names, to detect a damaged ring position. */
  readonly keyOf: (found: ObjectKey) => ObjectKey
  readonly events: StoreEvents
  readonly trees: RowWatcher
}

export interface StoreEvents {
  /** A batch is about to be handed to the database. */
  onWrite(operations: readonly DatabaseOperation[]): void
  /** A batch has been written. */
  onBatch(report: BatchReport): void
  /** An object's row was staged. A missing or damaged row is null. */
  onReplace(key: ObjectKey, before: Row | null, after: Row | null): void
  /** An object's row was read by its key. */
  onRead?(key: ObjectKey, row: Row): void
  /** A row with a damaged value is being replaced. `onReplace` sees it as missing, but it has still taken space. */
  onDiscard?(key: ObjectKey, row: Row): void
  /** Returns the rows that summarize the calls of `onReplace` in the batch that is about to be written. */
  onBatchEnd(): readonly SystemRowChange[]
  /** The row counts as missing until a copy from another replica heals it. */
  onDamage(key: ObjectKey, reason: string): void
  /** Some blocks in the range are unreadable. Reported once per slice position. */
  onUnreadable(range: RowRange): void
  onSystemRowDamage(rowKey: Buffer, reason: string): void
  /** This node ended its incarnation while running. */
  onIncarnation(): void
  /** The store has failed permanently. */
  onFailure(error: AnnealError): void
}

/** Observes objects synchronously. The changes that it returns join the same batch. */
export interface RowWatcher {
  /**
   * Receives the row's object hashes. Null means missing or damaged. It may return a digest of the new row, and may get that back with the
   * row's next change, for the time of the call.
   */
  change(
    key: ObjectKey,
    before: Uint8Array | null,
    after: Uint8Array | null,
    digestBefore: Uint8Array | null
  ): Uint8Array | null
  /** Returns false only if the object certainly has no row. */
  mayHold(rowKey: Buffer): boolean
  /** A scan has skipped blocks in this range. */
  noteUnreadable(range: RowRange): void
  /** The row is damaged, so its previous hash is unknown. */
  distrust(key: ObjectKey): SystemRowChange[]
  /** Returns a last change for the batch that is about to be written. That batch holds all changes staged so far. */
  closeBatch(hasProofs: boolean): SystemRowChange | null
}

export interface Change<T> {
  /** Null leaves the row as it is. */
  readonly next: NewRow | null
  readonly result: T
}

export interface Mutation<T> {
  readonly result: T
  /** The row after the mutation. */
  readonly row: Row | null
  /** Resolves once the row and the accompanying system rows are durable. */
  readonly durable: Promise<void>
}

/** Returns the changes of system rows that go into the same batch as a mutation. */
export type Alongside<T> = (outcome: Omit<Mutation<T>, 'durable'>) => readonly SystemRowChange[]
