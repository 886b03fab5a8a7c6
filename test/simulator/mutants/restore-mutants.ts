import type { Mutant } from './mutant.ts'

/** Each mutant drops a rule of docs/internals/consistent.md#restores. */
export const restoreMutants: readonly Mutant[] = [
  {
    name: 'copies-wait-for-ever',
    rule: 'Rule 14: copies count once every replica is one.',
    caughtBy: ['script'],
    script: 'three nodes serve from copies of different times',
    edits: [
      {
        file: 'server/paxos/catch-up/ballot-goals.ts',
        find: "row.disk === 'copy' && ring",
        replace: 'false && ring'
      }
    ]
  },
  {
    name: 'two-copies-go-on',
    rule: 'Rule 14: copies beside an intact disk wait.',
    caughtBy: ['script'],
    script: 'two copies beside an intact disk wait for a recovery',
    edits: [
      {
        file: 'server/paxos/catch-up/ballot-goals.ts',
        find: '.every(isRestored)',
        replace: '.some(isRestored)'
      }
    ]
  },
  {
    name: 'copied-directory-is-trusted',
    rule: 'A copied directory is evidence against the disk.',
    caughtBy: ['script'],
    script: 'a copy from the last run waits for a replica that is down',
    edits: [{ file: 'server/node/open-replica.ts', find: 'directory.isCopy', replace: 'false' }]
  },
  {
    name: 'ballots-ignore-the-time',
    rule: 'Rule 6: a ballot is at least the time.',
    caughtBy: ['script'],
    script: 'clients can tell a rollback that one node cannot',
    edits: [{ file: 'server/cluster/eras.ts', find: 'ballotAt(this.#clock.now())', replace: '0' }]
  },
  {
    name: 'ballots-follow-one-clock',
    rule: "Rule 6: the time of a ballot is the cluster's.",
    caughtBy: ['script'],
    script: 'one wrong clock of three does not move the ballots',
    edits: [
      {
        file: 'server/cluster/eras.ts',
        find: 'this.#clock.now()',
        replace: 'this.#clock.report.wallMs'
      }
    ]
  },
  {
    name: 'era-trusts-a-slow-clock',
    rule: 'An era begins far above restored ballots that are ahead of the time.',
    caughtBy: ['script'],
    script: 'revisions grow although the only clock is behind the restored copy',
    edits: [{ file: 'server/cluster/eras.ts', find: 'isAhead ? lostBallots : 0', replace: '0' }]
  },
  {
    name: 'term-outlives-its-era',
    rule: 'Rule 15: a recovery ends the remaining terms.',
    caughtBy: ['script'],
    script: 'two wiped disks wait for a recovery',
    edits: [{ file: 'server/paxos/term.ts', find: 'isOfEarlierEra ||', replace: '' }]
  },
  {
    name: 'cursor-outlives-its-era',
    rule: 'A new era expires the cursors.',
    caughtBy: ['script'],
    script: 'the era of one bucket leaves the cursors of another',
    edits: [
      {
        file: 'server/watch/prefix-stream.ts',
        find: 'this.#parts.cluster.eraOf(bucket) !== this.#cursor.era',
        replace: 'false'
      }
    ]
  },
  {
    name: 'events-keep-an-old-bookmark',
    rule: 'The bookmark of a cursor is later than the reads of its events.',
    caughtBy: ['script'],
    script: 'clients can tell a rollback that one node cannot',
    edits: [
      {
        file: 'server/watch/prefix-stream.ts',
        find: 'if (hasRead) await this.#renewBookmark()',
        replace: ''
      }
    ]
  },
  {
    name: 'lost-context-stays-stale',
    rule: 'An incarnation that only a client remembers is ended.',
    caughtBy: ['script'],
    script: 'a causal context of a lost write blocks no client for ever',
    edits: [
      {
        file: 'server/quorum/read/resurrection-check.ts',
        find: 'context.watermarks.reports.noteOrphans',
        replace: 'void '
      }
    ]
  }
]
