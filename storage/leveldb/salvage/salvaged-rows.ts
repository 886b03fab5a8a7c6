import { ballotRows } from '../../rows/ballot-store.ts'
import type { Database } from '../../rows/database.ts'
import {
  checkpointsRange,
  countChangesRange,
  countsRange,
  dirtyRange,
  journalRange
} from '../../rows/keys.ts'
import { watermarkRows } from '../../rows/watermark-store.ts'

const derivedRows = [
  ballotRows,
  checkpointsRange,
  dirtyRange,
  journalRange,
  countsRange,
  countChangesRange,
  watermarkRows
]
const rowsAtOnce = 1024

/** A salvage drops checkpoints, counts, proofs and ballot rows, because the rows they describe may be lost or old. */
export function survivesSalvage(rowKey: Buffer): boolean {
  return !derivedRows.some(({ from }) => from[0] === rowKey[0])
}

/** Deletes the rows that a salvage would drop. */
export async function deleteDerivedRows(database: Database): Promise<void> {
  for (const { from, to } of derivedRows) {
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
