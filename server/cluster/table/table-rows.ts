import { tableRange, tableRowKey } from '../../../storage/rows/keys.ts'
import type { Store } from '../../../storage/rows/store.ts'
import { GossipedTable } from './gossiped-table.ts'

/** Loads the table, which has one row for each record. Skips damaged rows; gossip fetches those records again. */
export async function openTable(store: Store, isNearlyFull: () => boolean): Promise<GossipedTable> {
  const rows: [string, Uint8Array][] = []
  for await (const { key, content } of store.systemRowsIn(tableRange, { skipsUnreadable: true })) {
    if (content !== null) rows.push([key.toString('utf8', tableRowKey('').length), content])
  }
  return new GossipedTable({
    rows,
    // Async, so that a failed store rejects instead of throwing into a peer's request.
    write: async (changes) =>
      store.changeSystemRows(
        [...changes].map(([id, content]) => {
          const key = tableRowKey(id)
          return content === null ? { type: 'del', key } : { type: 'put', key, content }
        })
      ),
    isNearlyFull
  })
}
