import type { Database } from '../../storage/rows/database.ts'
import { isObjectRowKey } from '../../storage/rows/keys.ts'
import { memoryDatabase } from './open-store.ts'

/** A database that counts the rows that are fetched. */
export async function counted(): Promise<{
  database: Database
  asked: { rows: number; others: number }
}> {
  const database = await memoryDatabase()
  const asked = { rows: 0, others: 0 }
  const getMany = (keys: Buffer[]) => {
    for (const key of keys) asked[isObjectRowKey(key) ? 'rows' : 'others']++
    return database.getMany(keys)
  }
  return { database: { ...database, getMany }, asked }
}
