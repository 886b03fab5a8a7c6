import { setImmediate as nextTick } from 'node:timers/promises'
import { deriveKeys } from '../../../core/secrets.ts'
import { scanLeaves } from '../../../storage/merkle/leaf-scan.ts'
import type { LeafScanner } from '../../../storage/merkle/leaf-scrub.ts'
import { MerkleTrees, type MerkleTreesOptions } from '../../../storage/merkle/merkle-trees.ts'
import { TreeKeeper } from '../../../storage/merkle/tree-keeper.ts'
import type { Database, DatabaseOperation } from '../../../storage/rows/database.ts'
import { makeObjectKey, type ObjectKey, partitionRange } from '../../../storage/rows/keys.ts'
import type { Store } from '../../../storage/rows/store.ts'
import { ForwardingDatabase } from '../forwarding-database.ts'
import { memoryDatabase, type OpenedStore, openStore } from '../open-store.ts'

export const { tree: hasher, treeKey } = await deriveKeys('trees', 'a secret')

export interface TreeWorld extends OpenedStore {
  readonly trees: MerkleTrees
  readonly keeper: TreeKeeper
  /** The reported mismatches, as `partition/leaf`. */
  readonly mismatches: string[]
  readonly warnings: object[]
}

/** A store with hash trees on the real event loop. */
export async function openWorld(
  database: Database,
  options: Partial<MerkleTreesOptions> = {},
  scanner: LeafScanner = (request) => scanLeaves(database, options.hasher ?? hasher, request)
): Promise<TreeWorld> {
  const trees = new MerkleTrees({ partitions: 4, hasher, filterBytes: 2 ** 20, ...options })
  const timers = {
    set: (callback: () => void) => ({ timer: setImmediate(callback) }),
    clear() {},
    atEndOfTick: (callback: () => void) => void setImmediate(callback)
  }
  const clock = { now: () => 0, monotonic: () => 0 }
  const opened = await openStore(database, { trees, timers })
  const mismatches: string[] = []
  const warnings: object[] = []
  const keeper = await TreeKeeper.open({
    store: opened.store,
    trees,
    scanner,
    clock,
    timers,
    log: { debug() {}, info() {}, warn: (fields) => warnings.push(fields), error() {} },
    events: { onLeafMismatch: (partition, leaf) => mismatches.push(`${partition}/${leaf}`) }
  })
  return { ...opened, trees, keeper, mismatches, warnings, settle: () => opened.store.drained() }
}

/** A key whose ring position begins with the given 32 bits. */
export function keyAtPosition(first: number, name: string): ObjectKey {
  const ringPosition = Buffer.alloc(8)
  ringPosition.writeUInt32BE(first >>> 0)
  return makeObjectKey(ringPosition, Buffer.from('bucket'), Buffer.from(name))
}

/** Computes the expected count and sums of each non-empty `partition/leaf` from the rows. */
export async function leavesOfRows(store: Store, trees: MerkleTrees): Promise<Map<string, string>> {
  const sums = new Map<string, bigint[]>()
  let { from } = partitionRange(0, 1)
  const { to } = partitionRange(0, 1)
  for (;;) {
    const { rows, next } = await store.scan({ from, to }, 100)
    for (const { key, row } of rows) {
      if (row === null) continue
      const bits = BigInt(Math.log2(trees.partitions * 1024))
      const piece = key.row.readBigUInt64BE(1) >> (64n - bits)
      const leaf = sums.get(`${piece / 1024n}/${piece % 1024n}`) ?? [0n, 0n, 0n, 0n, 0n]
      const digest = Buffer.from(hasher(Buffer.concat([key.row, row.objectHash])))
      sums.set(
        `${piece / 1024n}/${piece % 1024n}`,
        leaf.map((sum, i) => {
          const added = i === 0 ? 1n : BigInt(digest.readUInt32BE((i - 1) * 4))
          return (sum + added) % 2n ** 32n
        })
      )
    }
    if (next === null) break
    from = next
  }
  return new Map([...sums].sort().map(([place, lanes]) => [place, lanes.join(' ')]))
}

/** The actual leaves, in the same form. */
export function leavesOfTrees(trees: MerkleTrees): Map<string, string> {
  const found: [string, string][] = []
  for (let partition = 0; partition < trees.partitions; partition++) {
    for (let leaf = 0; leaf < 1024; leaf++) {
      const bytes = trees.of(partition).leaves.toBytes(leaf, leaf + 1)
      const lanes = [0, 4, 8, 12, 16].map((at) => bytes.readUInt32BE(at))
      if (lanes.some((lane) => lane !== 0)) found.push([`${partition}/${leaf}`, lanes.join(' ')])
    }
  }
  return new Map(found.sort())
}

/** Resolves when no leaf is distrusted and nothing waits to be written. */
export async function untilIdle({ keeper, trees, store }: TreeWorld): Promise<void> {
  for (let partition = 0; partition < trees.partitions; partition++) await keeper.ready(partition)
  await store.drained()
}

/** Delays slices by a few ticks, as a disk does. */
export function slowSlices(database: Database): Database {
  return {
    ...database,
    slice: async (from, to, limit) => {
      await nextTick()
      const rows = await database.slice(from, to, limit)
      await nextTick()
      await nextTick()
      return rows
    }
  }
}

/** A database that remembers its batches, so that a power failure or damage can take one away. */
export class JournaledDatabase extends ForwardingDatabase {
  readonly #journal: (readonly DatabaseOperation[])[] = []
  #synced = 0

  private constructor(database: Database, journal: readonly (readonly DatabaseOperation[])[]) {
    super(database)
    this.#journal.push(...journal)
    this.#synced = journal.length
  }

  static async open(
    journal: readonly (readonly DatabaseOperation[])[] = []
  ): Promise<JournaledDatabase> {
    const database = await memoryDatabase()
    for (const operations of journal) await database.batch([...operations])
    return new JournaledDatabase(database, journal)
  }

  /** The database after a power failure that took the last `lost` batches, as far as they were not synced. */
  afterCrash(lost: number): Promise<JournaledDatabase> {
    const kept = Math.max(this.#synced, this.#journal.length - lost)
    return JournaledDatabase.open(this.#journal.slice(0, kept))
  }

  /** The database after damage to its log has taken one batch. A negative index counts from the end. */
  withoutBatch(index: number): Promise<JournaledDatabase> {
    return JournaledDatabase.open(this.#journal.toSpliced(index, 1))
  }

  get length(): number {
    return this.#journal.length
  }

  /** A batch is in the journal from the moment in which it was handed over. */
  override async batch(operations: DatabaseOperation[]): Promise<void> {
    this.#journal.push([...operations])
    const length = this.#journal.length
    await this.inner.batch(operations)
    this.#synced = Math.max(this.#synced, length)
  }

  override slice(from: Buffer, to: Buffer, limit: number): Promise<[Buffer, Buffer][]> {
    return slowSlices(this.inner).slice(from, to, limit)
  }

  override async close(): Promise<void> {}
}

/** Makes the keeper recount a leaf, as a damaged row in it would. */
export function invalidate(
  { store, trees }: Pick<TreeWorld, 'store' | 'trees'>,
  partition: number,
  leaf: number
): void {
  const ringPosition = trees.rangeOf(partition, leaf, leaf + 1).from.readUInt32BE(1)
  void store.changeSystemRows(trees.distrust(keyAtPosition(ringPosition, 'invalidated')))
}

export async function trustedSnapshot({ keeper, trees }: TreeWorld, partition: number) {
  await keeper.ready(partition)
  return trees.snapshot(partition)
}
