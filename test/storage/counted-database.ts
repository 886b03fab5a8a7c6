import type { Database } from '../../storage/rows/database.ts'
import { isObjectRowKey } from '../../storage/rows/keys.ts'
import { memoryDatabase } from './open-store.ts'

/** A database that counts its reads. */
export async function counted(): Promise<{
  database: Database
  asked: { rows: number; others: number }
}> {
  const database = await memoryDatabase()
  const asked = { rows: 0, others: 0 }
  const getSync = (key: Buffer) => {
    if (isObjectRowKey(key)) asked.rows++
    else asked.others++
    return database.getSync(key)
  }
  return { database: { ...database, getSync }, asked }
}
