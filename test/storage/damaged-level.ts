import { open, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import type { Versions } from '../../storage/versions/version.ts'
import { keyAtPosition, openWorld } from './merkle/tree-world.ts'
import { put, writeOf } from './open-store.ts'
import { temporaryLevel } from './temporary-level.ts'

export const levelOptions = {
  cacheBytes: 1024 * 1024,
  writeBufferBytes: 8 * 1024 * 1024,
  tableBytes: 1024 * 1024,
  maxOpenTables: 64
}
export const keys = Array.from({ length: 3000 }, (_, i) => keyAtPosition(i * 1_400_000, `key ${i}`))

/** A closed LevelDB with corrupt blocks in one table, and its objects before the damage. */
export interface DamagedLevel {
  readonly directory: string
  readonly objects: ReadonlyMap<string, Versions>
}

export async function damagedLevel(t: TestContext): Promise<DamagedLevel> {
  const { directory, database } = await temporaryLevel(t)
  const world = await openWorld(database)
  const write = writeOf('value '.repeat(60))
  // One batch gives one large table.
  const putAll = () =>
    keys.map((key) => [key.id, put(world.store, key, write).result.versions] as const)
  const objects = new Map(await world.store.withManyRows(keys, 'transfer', putAll))
  await world.store.drained()
  await world.keeper.close()
  // Moves the rows from the log into tables.
  await database.levels?.compact({ from: Buffer.of(0), to: Buffer.of(0) }, Number.POSITIVE_INFINITY)
  await world.store.close()
  const tables = (await readdir(directory)).filter((name) => name.endsWith('.ldb'))
  const sizes = await Promise.all(
    tables.map(async (name) => ({ name, size: (await stat(join(directory, name))).size }))
  )
  const largest = sizes.reduce((a, b) => (b.size > a.size ? b : a))
  const file = await open(join(directory, largest.name), 'r+')
  await file.write(Buffer.alloc(3000, 0xff), 0, 3000, Math.floor(largest.size * 0.4))
  await file.close()
  return { directory, objects }
}
