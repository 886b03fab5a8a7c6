import { powerCuts } from '../situations.ts'
import type { Mutant } from './mutant.ts'

/** Breaks the rules that order writes with `durability: os`. */
export const writeOrderMutants: readonly Mutant[] = [
  {
    name: 'rows-before-bucket',
    rule: "A bucket's properties reach the disk before the rows that are written under them.",
    test: 'test/storage/rows/write-order.test.ts',
    edits: [{ file: 'storage/rows/write-order.ts', find: "case 'b':", replace: "case 'B':" }]
  },
  {
    name: 'checkpoint-before-rows',
    rule: 'A checkpoint reaches the disk after the rows that it counts.',
    test: 'test/storage/rows/write-order.test.ts',
    edits: [{ file: 'storage/rows/write-order.ts', find: "case 'c':", replace: "case 'C':" }]
  },
  {
    name: 'ledger-before-rows',
    rule: 'The ledger reaches the disk after the rows that it calls repaired.',
    test: 'test/storage/rows/write-order.test.ts',
    edits: [{ file: 'storage/rows/write-order.ts', find: "case 'm':", replace: "case 'M':" }]
  },
  {
    name: 'quarantine-before-rows',
    rule: 'A quarantine entry is deleted after the restored row is on disk.',
    test: 'test/storage/rows/write-order.test.ts',
    edits: [{ file: 'storage/rows/write-order.ts', find: "case 'q':", replace: "case 'Q':" }]
  },
  {
    name: 'proof-before-rows',
    rule: 'Proofs and watermarks reach the disk after earlier rows and before collection.',
    test: 'test/storage/rows/write-order.test.ts',
    edits: [{ file: 'storage/rows/write-order.ts', find: "case 'k':", replace: "case 'K':" }]
  },
  {
    name: 'row-before-its-value',
    rule: 'A row reaches the disk after the large values that it refers to.',
    test: 'test/storage/rows/write-order.test.ts',
    edits: [
      { file: 'storage/rows/write-order.ts', find: 'isLargeValue(old) &&', replace: 'false &&' }
    ]
  },
  {
    name: 'row-before-its-mark',
    rule: 'A dirty mark is repeated until it is synced.',
    test: 'test/storage/rows/write-order.test.ts',
    edits: [
      { file: 'storage/trees/hash-trees.ts', find: 'this.#unsyncedMarks.add(id)', replace: '' }
    ]
  },
  {
    name: 'earlier-logs-unsynced',
    rule: 'All logs are synced before a write barrier.',
    test: 'test/storage/leveldb/sync-barrier.test.ts',
    edits: [
      {
        file: 'storage/leveldb/sync-barrier.ts',
        find: 'await retryTransient(syncEarlier)',
        replace: 'await null'
      }
    ]
  },
  {
    name: 'hint-deleted-before-own-row',
    rule: 'A hint is deleted after the local row that replaces it is on disk.',
    test: 'test/repair/hints/hint-delivery.test.ts',
    edits: [{ file: 'storage/hints/hint-store.ts', find: '], reliesOnOwnRow)', replace: '])' }]
  },
  {
    name: 'hint-deleted-before-remote-sync',
    rule: 'The target of a hint syncs the row before it acknowledges.',
    situation: powerCuts,
    edits: [{ file: 'server/node/open-hints.ts', find: 'synced: true', replace: 'synced: false' }]
  }
]
