import type { Mutant } from './mutant.ts'

const file = 'storage/leveldb/batch-chain.ts'

/** Mutants of docs/internals/storage.md#evidence-of-loss. */
export const logMutants: readonly Mutant[] = [
  {
    name: 'shortened-log-is-trusted',
    rule: 'A database that opens below its last synced batch has lost data.',
    caughtBy: ['linearizable'],
    script: 'a replica with a shortened log is not trusted, even after another restart',
    edits: [{ file, find: 'mark.record(link.number)', replace: 'mark.record(0)' }]
  },
  {
    name: 'hole-in-log-is-trusted',
    rule: 'A database is complete only up to its oldest link.',
    caughtBy: ['linearizable'],
    script: 'a replica with a hole in its log is not trusted',
    edits: [{ file, find: 'links[0]?.number', replace: 'links.at(-1)?.number' }]
  },
  {
    name: 'torn-write-is-damage',
    rule: 'A batch counts as synced only after its sync.',
    caughtBy: ['script'],
    script: 'a power cut in the middle of a write keeps the ballots',
    edits: [{ file, find: 'await disk.batch(', replace: 'mark.record(number); await disk.batch(' }]
  }
]
