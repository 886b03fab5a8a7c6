import { GossipedTable } from '../../../../server/cluster/table/gossiped-table.ts'

/** An empty table that stores nothing. */
export function memoryTable(): GossipedTable {
  return new GossipedTable({ rows: [], write: async () => {}, isNearlyFull: () => false })
}
