import assert from 'node:assert/strict'
import { setImmediate as nextTick } from 'node:timers/promises'
import { MemoryLevel } from 'memory-level'
import type { AnnealError } from '../../core/errors.ts'
import { contextEntriesMax } from '../../core/limits.ts'
import type { Timers } from '../../core/ports.ts'
import { adaptLevel } from '../../storage/leveldb/level.ts'
import type { Database } from '../../storage/rows/database.ts'
import type { BatchReport } from '../../storage/rows/group-commit.ts'
import { makeObjectKey, type ObjectKey } from '../../storage/rows/keys.ts'
import { ReadRounds } from '../../storage/rows/read-rounds.ts'
import { wholeRow } from '../../storage/rows/row-loader.ts'
import { Store } from '../../storage/rows/store.ts'
import type { Mutation, StoreOptions } from '../../storage/rows/store-options.ts'
import type { Generations } from '../../storage/rows/stored-bucket.ts'
import { type AppliedWrite, applyWrite } from '../../storage/versions/apply-write.ts'
import type { RowBeforeWrite } from '../../storage/versions/dot-generator.ts'
import { merge } from '../../storage/versions/merge.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { emptyVector } from '../../storage/versions/version-vector.ts'
import { expiryAfter, type PlainWrite, type PutWrite } from '../../storage/versions/write.ts'
import { seededRandom } from '../support/seeded-random.ts'
import { silentLog } from '../support/silent-log.ts'

/** The events that a store has emitted. */
interface Told {
  readonly batches: BatchReport[]
  readonly damage: { readonly key: ObjectKey; readonly reason: string }[]
  readonly systemRowDamage: Buffer[]
  readonly failures: AnnealError[]
  incarnations: number
}

export interface OpenedStore {
  readonly store: Store
  readonly told: Told
  /** Runs the store's end-of-tick callbacks. */
  readonly endTick: () => void
  /** Ends ticks until everything staged is written. */
  readonly settle: () => Promise<void>
}

let lastSeed = 0

/** The options of a store that has no trees, and whose keys have arbitrary ring positions. */
export const withoutTrees: Pick<StoreOptions, 'trees' | 'keyOf'> = {
  trees: {
    change: () => null,
    mayHold: () => true,
    noteUnreadable() {},
    distrust: () => [],
    closeBatch: () => null
  },
  keyOf: (key) => key
}

/** Opens a store. Unless `options` has trees, a new key of a new database needs no read, as with the filter of a node. */
export async function openStore(
  database: Database,
  options: Partial<StoreOptions> = {},
  onReplace: StoreOptions['events']['onReplace'] = () => {}
): Promise<OpenedStore> {
  const told: Told = { batches: [], damage: [], systemRowDamage: [], failures: [], incarnations: 0 }
  const tick: (() => void)[] = []
  const timers: Timers = options.timers ?? {
    set: () => ({}),
    clear() {},
    atEndOfTick: (callback) => tick.push(callback)
  }
  const written = new Set<string>()
  const store: Store = await Store.open({
    database,
    rowCacheBytes: 0,
    valueCacheBytes: 0,
    timers,
    readRounds: new ReadRounds(options.timers ?? { ...timers, atEndOfTick: queueMicrotask }),
    random: seededRandom(++lastSeed),
    log: silentLog,
    pendingBytesMax: 64 * 1024 * 1024,
    readsInFlightMax: 3,
    ...withoutTrees,
    trees: {
      ...withoutTrees.trees,
      change: (key) => {
        written.add(key.id)
        return null
      },
      mayHold: (row) => !store.isNew || written.has(row.toString('latin1'))
    },
    events: {
      onUnreadable() {},
      onWrite() {},
      onBatch: (report) => told.batches.push(report),
      onReplace,
      onBatchEnd: () => [],
      onDamage: (key, reason) => told.damage.push({ key, reason }),
      onSystemRowDamage: (row) => told.systemRowDamage.push(row),
      onIncarnation: () => told.incarnations++,
      onFailure: (error) => told.failures.push(error)
    },
    ...options
  })
  const endTick = () => {
    for (const callback of tick.splice(0)) callback()
  }
  const settle = async () => {
    while (tick.length > 0) {
      endTick()
      await store.drained()
    }
  }
  return { store, told, endTick, settle }
}

/** A database that lies in memory. */
export async function memoryDatabase(): Promise<Database> {
  const level = new MemoryLevel<Buffer, Buffer>({ keyEncoding: 'buffer', valueEncoding: 'buffer' })
  await level.open()
  return adaptLevel(level)
}

/** Makes the point reads for which `errorOf` returns a message fail. */
export function withFailingReads(
  database: Database,
  errorOf: (key: Buffer) => string | false
): Database {
  return {
    ...database,
    async getMany(keys) {
      const message = keys.map(errorOf).find(Boolean)
      if (message) throw new Error(message)
      return database.getMany(keys)
    }
  }
}

/** Loads a row with its large values, and then calls `use`. */
export function whenLoaded<T>(
  opened: Pick<OpenedStore, 'store' | 'endTick'>,
  key: ObjectKey,
  use: () => T
): Promise<T> {
  const result = Promise.resolve().then(() => opened.store.withRows(key, wholeRow, use))
  return whenSettled(opened, result)
}

/** Calls `use` once the row and its large values are loaded. Unlike `whenLoaded`, it ends no tick, so nothing is written meanwhile. */
export async function loaded<T>(store: Store, key: ObjectKey, use: () => T): Promise<Awaited<T>> {
  return await store.withRows(key, wholeRow, use)
}

export const loadRow = (store: Store, key: ObjectKey) => loaded(store, key, () => store.read(key))
export const loadValues = (store: Store, key: ObjectKey) =>
  loaded(store, key, () => valuesOf(store, key))
export const loadAndPut = (...[store, key, ...rest]: Parameters<typeof put>) =>
  loaded(store, key, () => put(store, key, ...rest))

export async function loadSystemRow(store: Store, key: Buffer): Promise<Buffer | null> {
  const needs = { row: false, systemRows: () => [{ key }] }
  return store.withRows(keyOf('any'), needs, () => store.readSystemRow(key))
}

/** Ends the store's ticks until a promise has settled. */
export async function whenSettled<T>(
  { endTick }: Pick<OpenedStore, 'endTick'>,
  result: Promise<T>
): Promise<T> {
  let isDone = false
  const finish = () => {
    isDone = true
  }
  result.then(finish, finish)
  while (!isDone) {
    endTick()
    await nextTick()
  }
  return result
}

/** Keys in the order of their names, all in one partition. */
export function keyOf(name: string): ObjectKey {
  return makeObjectKey(Buffer.alloc(8), Buffer.from('bucket'), Buffer.from(name))
}

type WriteFields = Pick<
  PutWrite,
  'contentType' | 'meta' | 'context' | 'contextTimeMs' | 'coversAllHeld'
> & {
  readonly ttlMs: number
  readonly headsOnly: boolean
}

/** A put, or a delete for null, with defaults. */
export function writeOf(
  value: string | Uint8Array | null,
  fields: Partial<WriteFields> = {}
): PlainWrite {
  const { contentType = '', meta = [], ttlMs = 0 } = fields
  const { context = emptyVector, contextTimeMs = 0, coversAllHeld = false } = fields
  const contextExtent = fields.headsOnly ? 'heads' : 'whole'
  const seen = { context, contextTimeMs, contextExtent, coversAllHeld } as const
  if (value === null) return { kind: 'delete', ...seen }
  const bytes = typeof value === 'string' ? Buffer.from(value) : value
  return {
    kind: 'put',
    value: bytes,
    contentType,
    meta,
    expiry: expiryAfter(ttlMs),
    siblings: [],
    ...seen
  }
}

export const objectBytesMax = 1024 * 1024

/** The dot generator's input for a missing row. */
export const newRow: RowBeforeWrite = {
  localActor: null,
  context: emptyVector,
  timeMs: 0,
  mode: 'siblings'
}

/** Coordinates a write on the store, as a server would. */
export function put(
  store: Store,
  key: ObjectKey,
  write: PlainWrite,
  siblingsMax = 64,
  nowMs = 1_000_000,
  expiryMs = nowMs
): Mutation<AppliedWrite> {
  return store.mutate(key, (row) => {
    const rules = {
      mode: 'siblings',
      siblingsMax,
      contextEntriesMax,
      objectBytesMax,
      nowMs,
      expiryMs: () => expiryMs
    } as const
    const made = applyWrite(key, row, write, store.dotGenerator, rules)
    return { next: made, result: made }
  })
}

/** Merges versions from another replica. */
export function take(store: Store, key: ObjectKey, arrived: Versions): Mutation<null> {
  return store.mutate(key, (row) => {
    const versions = merge(row?.versions ?? [], arrived, 'siblings')
    return { next: { versions, localActor: row?.localActor ?? null }, result: null }
  })
}

/** The sorted values of a row, with null for tombstones. */
export function valuesOf(store: Store, key: ObjectKey): (string | null)[] {
  const row = store.read(key)
  const versions = row === null ? [] : store.withValues(key, row.versions)
  return versions.map(({ value }) => (value === null ? null : Buffer.from(value).toString())).sort()
}

/** The stored bytes of a row, as a copy that a test may change. */
export async function bytesOf(database: Database, key: Buffer): Promise<Buffer> {
  const [bytes] = await database.getMany([key])
  return Buffer.from(bytes ?? assert.fail('the row is missing'))
}

/** Every row of the database under a prefix. */
export function rowsUnder(database: Database, prefix: string): Promise<[Buffer, Buffer][]> {
  const from = Buffer.from(prefix)
  return database.slice(from, Buffer.concat([from, Buffer.alloc(4000, 0xff)]), 1000)
}

/** The generations of a node on which no bucket was ever dropped. */
export const noDrops: Generations = {
  isDropped: () => false,
  isUnknown: () => false,
  dropVersion: 0
}
