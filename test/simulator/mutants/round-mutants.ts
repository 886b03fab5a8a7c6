import type { Mutant } from './mutant.ts'

const acceptor = 'server/paxos/acceptor.ts'
const apply = 'server/paxos/apply-commands.ts'
const chosen = 'server/paxos/chosen-versions.ts'
const confirmations = 'server/paxos/confirmations.ts'
const round = 'server/paxos/round.ts'
const router = 'server/paxos/command-router.ts'

/** Each mutant drops a part of the rules 16 and 17 of docs/internals/consistent.md, or of the detour. */
export const roundMutants: readonly Mutant[] = [
  {
    name: 'memory-ignores-the-row',
    rule: "Rule 16: the proposer's row must have the hash that it remembers.",
    caughtBy: ['linearizable'],
    script: 'a slow replica outvotes a row that has reverted within its term',
    edits: [
      { file: chosen, find: '&& choice.contentHash === latin1Of(version.contentHash)', replace: '' }
    ]
  },
  {
    name: 'memory-outlives-the-term',
    rule: 'Rule 16: a term remembers only what it has chosen itself.',
    caughtBy: ['linearizable'],
    script: 'a new term remembers nothing',
    edits: [{ file: chosen, find: 'choice?.term === term', replace: 'choice !== undefined' }]
  },
  {
    name: 'memory-misses-a-write',
    rule: 'Rule 16: a version that is not remembered makes the proposer forget the key.',
    caughtBy: ['linearizable', 'script'],
    script: 'a value with an expiry makes the proposer forget its predecessor',
    edits: [{ file: chosen, find: 'this.#choices.delete(key.id)', replace: 'return' }]
  },
  {
    name: 'remembered-read-asks-no-replica',
    rule: 'Rule 16: a majority confirms the ballot for a read.',
    caughtBy: ['linearizable'],
    script: 'a deposed proposer answers no read of a key that it remembers',
    edits: [
      { file: acceptor, find: 'partitions.every(holds)', replace: 'true' },
      { file: confirmations, find: 'terms.values().every((term) => term.lasts())', replace: 'true' }
    ]
  },
  {
    name: 'first-ballot-confirms-all',
    rule: 'Rule 16: a replica judges each ballot of a confirmation.',
    caughtBy: ['linearizable'],
    script: 'the reads of one tick share a confirmation, which needs all their ballots',
    edits: [{ file: acceptor, find: 'partitions.every(holds)', replace: 'holds(first, 0)' }]
  },
  {
    name: 'confirmation-mixes-buckets',
    rule: 'Rule 16: a confirmation is for one bucket.',
    caughtBy: ['script'],
    script: 'a proposer that has missed a drop answers no read of a key that it remembers',
    edits: [{ file: confirmations, find: '&& equalBytes(one.bucket, bucket)', replace: '' }]
  },
  {
    name: 'confirmation-mixes-voters',
    rule: 'Rule 16: the partitions of a confirmation have the same voters.',
    caughtBy: ['script'],
    script: 'the reads of one tick need no row, whatever their replicas',
    edits: [{ file: confirmations, find: 'nameOfVoters(ring, term.partition)', replace: "''" }]
  },
  {
    name: 'confirmation-ignores-a-drop',
    rule: "Rule 16: a replica confirms a ballot only in the bucket's generation.",
    caughtBy: ['script'],
    script: 'a proposer that has missed a drop answers no read of a key that it remembers',
    edits: [
      {
        file: 'server/node/peer-service.ts',
        find: "if ('bucket' in request) this.#checkGeneration",
        replace: "if ('bucket' in request && request.kind !== 'confirm') this.#checkGeneration"
      }
    ]
  },
  {
    name: 'expiring-value-remembered',
    rule: 'Rule 17: only the voters of a read decide that a value has expired.',
    caughtBy: ['script'],
    script: 'a proposer whose time is ahead reads a lease as held',
    edits: [{ file: chosen, find: '|| version.expiresAtMs !== 0', replace: '' }]
  },
  {
    name: 'expiry-set-by-one-clock',
    rule: 'Rule 17: a new expiry needs the time of the voters.',
    caughtBy: ['script'],
    script: 'a proposer whose time is behind grants a whole lease',
    edits: [{ file: apply, find: 'Boolean(next?.expiresAtMs)', replace: 'false' }]
  },
  {
    name: 'id-refused-by-one-clock',
    rule: 'Rule 17: the refusal of an id needs the time of the voters.',
    caughtBy: ['script'],
    script: 'a proposer whose time is wrong refuses no id',
    edits: [{ file: apply, find: "result.code === 'idempotency_key_expired'", replace: 'false' }]
  },
  {
    name: 'time-before-the-version',
    rule: 'Rule 17: the time of a round without a read is not before that of its version.',
    caughtBy: ['script'],
    script: 'a proposer whose time is behind repeats no command whose receipt was collected',
    edits: [{ file: round, find: ', own.timeMs)', replace: ')' }]
  },
  {
    name: 'refused-round-waits-for-a-silent-replica',
    rule: 'After a refusal, a round waits only for the replicas within reach.',
    caughtBy: ['script'],
    script: 'a displaced proposer does not wait for a vote across a cut link',
    edits: [{ file: 'server/paxos/vote-tally.ts', find: '&& isWithinReach(id)', replace: '' }]
  },
  {
    name: 'no-detour',
    rule: 'A replica that a proposer out of its reach has displaced passes its commands on.',
    caughtBy: ['script'],
    script: 'a cut link does not make two proposers compete',
    edits: [{ file: router, find: 'termBeganMs === null ||', replace: 'true ||' }]
  },
  {
    name: 'detour-never-declined',
    rule: 'A replica declines a detour if it would choose the sender.',
    caughtBy: ['script'],
    script: 'a detour ends when the proposer behind it dies',
    edits: [{ file: router, find: 'isDetour: request.isDetour', replace: 'isDetour: false' }]
  }
]
