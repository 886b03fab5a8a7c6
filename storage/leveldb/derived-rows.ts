import { ballotRows } from '../rows/ballot-store.ts'
import { type Database, slicesOf } from '../rows/database.ts'
import {
  chainRange,
  checkpointsRange,
  countChangesRange,
  countsRange,
  dirtyRange,
  journalRange
} from '../rows/keys.ts'
import { watermarkRows } from '../rows/watermark-store.ts'

const derivedRows = [
  ballotRows,
  checkpointsRange,
  dirtyRange,
  journalRange,
  countsRange,
  countChangesRange,
  watermarkRows
]
const droppedBySalvage = [...derivedRows, chainRange]

/**
 * A salvage drops checkpoints, counts, proofs and ballot rows, because the rows they describe may be lost or old. It also
 * drops the numbers of the batches, so that `openBatchChain` reports the loss.
 */
export function survivesSalvage(rowKey: Buffer): boolean {
  return !droppedBySalvage.some(({ from }) => from[0] === rowKey[0])
}

/** Deletes the rows that describe other rows. */
export async function deleteDerivedRows(database: Database): Promise<void> {
  for (const range of derivedRows) {
    for await (const rows of slicesOf(database, range)) {
      await database.batch(rows.map(([key]) => ({ type: 'del', key })))
    }
  }
}
