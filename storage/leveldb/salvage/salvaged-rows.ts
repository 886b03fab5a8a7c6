import type { Database } from '../../rows/database.ts'
import { checkpointsRange, dirtyRange } from '../../rows/keys.ts'
import { watermarkRows } from '../../rows/watermark-store.ts'

const knowledge = [checkpointsRange, dirtyRange, watermarkRows]
const rowsAtOnce = 1024

/**
 * Whether a salvage keeps the row. It leaves out what a node wrote down about its rows, because they are not those any
 * more: some are missing, and some are as they were before. Trees are counted, and proofs made, anew.
 */
export function survivesSalvage(rowKey: Buffer): boolean {
  return !knowledge.some(({ from }) => from[0] === rowKey[0])
}

/** Deletes, where rows have been lost, what a salvage would leave out. Errors: what the database throws. */
export async function deleteDerivedRows(database: Database): Promise<void> {
  for (const { from, to } of knowledge) {
    for (;;) {
      const rows = await database.slice(from, to, rowsAtOnce)
      if (rows.length === 0) break
      await database.batch(
        rows.map(([key]) => ({ type: 'del', key })),
        { sync: true }
      )
    }
  }
}
