import type { Log } from '../../core/ports.ts'
import { type OpenedDatabase, openBatchChain, type SyncedMark } from '../leveldb/batch-chain.ts'
import type { Database } from '../rows/database.ts'
import { FileTable } from './file-table.ts'
import type { Files } from './files.ts'
import { ValueFiles } from './value-files.ts'

export interface OpenedStorage extends OpenedDatabase {
  readonly values: ValueFiles
}

/**
 * Checks that a database has all its synced batches and values, and returns it with its files. The files lie above the chain of
 * batches, so that it also notices a lost batch of the mover. `checkLoss` may refuse a short or missing file, before anything is changed.
 */
export async function openWithValueFiles(
  disk: Database,
  files: Files,
  mark: SyncedMark,
  log: Log,
  checkLoss: (loss: string) => void = () => {}
): Promise<OpenedStorage> {
  const table = await FileTable.load(disk, await files.list())
  if (table.loss !== null) checkLoss(table.loss)
  const chain = await openBatchChain(disk, mark, log, table.loss)
  const values = new ValueFiles(chain.database, files, table)
  if (chain.isSalvaged && table.hasBegun) {
    // This deletes the evidence of a lost file. The chain keeps it, in the same batch, until the node has started.
    table.doubtAll()
    await values.recordCounts()
  }
  return { ...chain, database: values.database, values }
}
