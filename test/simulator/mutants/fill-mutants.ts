import type { Mutant } from './mutant.ts'

/** Each mutant drops a rule of the catch-up for votes (docs/internals/consistent.md#rules). */
export const fillMutants: readonly Mutant[] = [
  {
    name: 'vote-waits-for-all-buckets',
    rule: 'A catch-up for votes sees only the leaves of consistent keys.',
    caughtBy: ['script'],
    script: 'a wiped replica votes while its other rows are on their way',
    edits: [
      {
        file: 'server/node/open-anti-entropy.ts',
        find: '    standings,\n    scope\n',
        replace: "    standings,\n    scope: 'allKeys'\n"
      }
    ]
  },
  {
    name: 'vote-without-watermark',
    rule: 'A replica judges consistent versions by the watermark of its catch-up for votes.',
    caughtBy: ['script', 'linearizable'],
    script: 'a collected value does not return to a replica that has only its vote',
    edits: [
      {
        file: 'repair/ingest/ingest.ts',
        find: 'watermarks.withVotes(partition, vector)',
        replace: 'vector'
      }
    ]
  }
]
