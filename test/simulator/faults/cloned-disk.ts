import { refusalToClone } from '../../../server/node/refusal-to-clone.ts'
import { openBatchChain } from '../../../storage/leveldb/batch-chain.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { dropSourceRecords } from '../../../storage/rows/source-records.ts'
import { silentLog } from '../../support/silent-log.ts'
import type { DiskImage } from '../world/sim-disk.ts'
import type { SimNode } from '../world/sim-node.ts'
import { SortedRows } from '../world/sorted-rows.ts'

/**
 * Does what `anneal clone` does, without files and in no time. Resolves with the disk of the receiver, which has the rows
 * of the source at its latest synced batch, or with the reason for a refusal.
 */
export async function clonedDisk(source: SimNode, receiverId: string): Promise<DiskImage | string> {
  const { node } = source
  if (node === null || source.isPaused) return `${source.id} does not answer`
  const refusal = refusalToClone(node, receiverId)
  if (refusal !== undefined) return refusal
  const image = source.disk.copy()
  const noMark = { number: 0, record() {} }
  const { database, isSalvaged } = await openBatchChain(databaseOn(image), noMark, silentLog)
  if (isSalvaged) return `the copy of ${source.id} lacks batches`
  await dropSourceRecords(database)
  return image
}

/** Returns a database that changes the image in place. */
function databaseOn(image: DiskImage): Database {
  const rows = new SortedRows(image)
  const slice: Database['slice'] = async (from, to, limit, reverse = false) =>
    rows.slice(from, to, limit, reverse)
  return {
    levels: null,
    throttle: null,
    getMany: async (keys) => keys.map((key) => rows.get(key.toString('latin1'))),
    slice,
    sliceReadable: slice,
    async batch(operations) {
      rows.apply(operations)
      for (const operation of operations) {
        const id = operation.key.toString('latin1')
        if (operation.type === 'put') image.set(id, operation.value)
        else image.delete(id)
      }
    },
    async close() {}
  }
}
