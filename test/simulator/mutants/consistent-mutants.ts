import { consistentKeys, consistentRows } from '../situations.ts'
import type { Mutant } from './mutant.ts'

const acceptor = 'server/paxos/acceptor.ts'
const round = 'server/paxos/round.ts'
const gather = 'server/paxos/gather-votes.ts'
const apply = 'server/paxos/apply-commands.ts'
const ballots = 'server/paxos/ballots.ts'
const exchange = 'server/paxos/catch-up/ballot-exchange.ts'
const goals = 'server/paxos/catch-up/ballot-goals.ts'
const catchUp = 'server/paxos/catch-up/partition-catch-up.ts'

/** Each mutant drops a rule of docs/internals/consistent.md, or a part of one. */
export const consistentMutants: readonly Mutant[] = [
  {
    name: 'promise-not-stored',
    rule: 'Rule 1: a promise is on disk.',
    caughtBy: ['linearizable'],
    script: 'a promise survives a crash',
    edits: [
      { file: 'storage/rows/ballot-store.ts', find: '.varint(promise)', replace: '.varint(0)' }
    ]
  },
  {
    name: 'ballot-won-twice',
    rule: 'Rule 1: a ballot is promised once.',
    caughtBy: ['linearizable'],
    script: 'two proposers cannot win one ballot',
    edits: [{ file: acceptor, find: "isTaken ? 'refused'", replace: "false ? 'refused'" }]
  },
  {
    name: 'lower-ballot-granted',
    rule: 'Rule 1: a promise bars lower ballots.',
    caughtBy: ['linearizable'],
    script: 'a deposed proposer confirms no write',
    edits: [
      {
        file: acceptor,
        find: "if (ballot < ballots.rowOf(partition).promise) return 'refused'",
        replace: ''
      }
    ]
  },
  {
    name: 'write-without-read',
    rule: 'Rule 2: a new proposer reads before it writes.',
    caughtBy: ['linearizable'],
    script: 'a new proposer builds on a write that it has missed',
    edits: [{ file: round, find: 'same ? own : theirs', replace: 'own' }]
  },
  {
    name: 'own-row-trusted',
    rule: 'Rule 2: a proposer that has caught up still reads before it writes.',
    caughtBy: ['linearizable'],
    situation: consistentRows,
    edits: [
      {
        file: round,
        find: 'same ? own : theirs',
        replace: 'same || context.ballots.isSettled(term.partition) ? own : theirs'
      }
    ]
  },
  {
    name: 'read-ends-at-majority',
    rule: 'Rule 2: a read waits for every replica within reach.',
    caughtBy: ['linearizable'],
    script: 'a slow replica outvotes a row that has vanished on the proposer',
    edits: [{ file: gather, find: '&& !this.#waitsForRows()', replace: '' }]
  },
  {
    name: 'abstainer-hides-row',
    rule: 'Rule 2: a replica that does not vote returns its row.',
    caughtBy: ['linearizable'],
    script: 'a replica that does not vote yet outvotes a vanished row',
    edits: [{ file: acceptor, find: 'vote.refused ||', replace: '!vote.granted ||' }]
  },
  {
    name: 'row-read-twice',
    rule: 'Rule 2: the commands are applied to the version that was read.',
    caughtBy: ['linearizable'],
    script: 'a row vanishes between the read and the write',
    edits: [
      {
        file: round,
        find: 'await apply(round, latest)',
        replace:
          'await apply(round, { ...latest, version: await withOwnVersion(round, (own) => own) })'
      }
    ]
  },
  {
    name: 'silent-replica-awaited',
    rule: 'Rule 2: a silent replica delays the rounds only once.',
    caughtBy: ['script'],
    script: 'a replica that withholds its votes for an unknown reason delays commands only once',
    edits: [{ file: gather, find: 'health.noteLate(id, reachMs)', replace: 'void 0' }]
  },
  {
    name: 'read-without-majority',
    rule: 'Rule 3: a read asks a majority.',
    caughtBy: ['linearizable'],
    script: 'a deposed proposer answers no read',
    edits: [
      {
        file: gather,
        find: 'if (ownVote === null) grant()',
        replace: 'if (this.#request.onRow) this.#end(tally)\nelse if (ownVote === null) grant()'
      }
    ]
  },
  {
    name: 'lone-copy-chosen',
    rule: 'Rule 3: a read writes back a version that no majority has any more.',
    caughtBy: ['linearizable'],
    script: 'a read restores the majority of a version',
    edits: [{ file: round, find: '&& votes.isMajority(agrees)', replace: '' }]
  },
  {
    name: 'no-write-back',
    rule: 'Rule 3: a read writes back a row that may not be chosen.',
    caughtBy: ['linearizable'],
    script: 'a read writes back a version that repair has spread',
    edits: [{ file: round, find: 'wasAccepted &&', replace: '' }]
  },
  {
    name: 'term-outlives-failed-round',
    rule: 'Rule 4: a failed round ends its term.',
    caughtBy: ['linearizable'],
    script: 'a version of a failed round is not taken for chosen',
    edits: [{ file: round, find: 'if (votes === null) term.end()', replace: '' }]
  },
  {
    name: 'proposed-command-repeated',
    rule: 'Rule 4: a proposed command is never declined or applied again.',
    caughtBy: ['linearizable'],
    situation: consistentKeys,
    edits: [{ file: round, find: 'command.markProposed()', replace: 'continue' }]
  },
  {
    name: 'forwarded-command-repeated',
    rule: 'Rule 4: a forwarded write is sent again only with its id.',
    caughtBy: ['linearizable'],
    script: 'a forwarded write takes effect once at a replica that has taken over meanwhile',
    edits: [
      {
        file: 'server/paxos/command-router.ts',
        find: 'identity && { ...identity, isFirstAttempt: false }',
        replace: 'undefined'
      }
    ]
  },
  {
    name: 'expiry-not-written',
    rule: 'Rule 5: a round that finds an expired value writes a tombstone.',
    caughtBy: ['linearizable'],
    script: 'an expired lease stays expired under a slower clock',
    edits: [
      {
        file: apply,
        find: 'this.#isOver(this.state.value)) this.#write(null)',
        replace: 'this.#isOver(this.state.value)) this.state = { ...this.state, value: null }'
      }
    ]
  },
  {
    name: 'revision-from-row',
    rule: 'Rule 6: a revision does not depend on the row.',
    caughtBy: ['linearizable'],
    script: 'revisions grow across a collection',
    edits: [
      {
        file: apply,
        find: 'revisionOf(ballot, writesBefore + ++this.writes)',
        replace: '(++this.writes, (this.state.revision || revisionOf(1, 0)) + 1n)'
      }
    ]
  },
  {
    name: 'promise-does-not-travel',
    rule: 'Rule 7: the promise travels with the rows.',
    caughtBy: ['script'],
    script: 'a wiped replica gets its promise back',
    edits: [
      {
        file: exchange,
        find: 'ballots.raisePromise(partition, promises[i] ?? 0)',
        replace: 'continue'
      },
      {
        file: exchange,
        find: 'ballots.raisePromise(partition, states[i]?.promise ?? 0)',
        replace: 'continue'
      }
    ]
  },
  {
    name: 'low-bound-from-majority',
    rule: 'Rule 8: a proposer sets the low bound after it has caught up with all replicas.',
    caughtBy: ['script'],
    script: 'the low bound waits for all of five replicas',
    edits: [{ file: catchUp, find: 'view.ring.replicas(partition).every(counts)', replace: 'true' }]
  },
  {
    name: 'proof-without-low-bound',
    rule: 'Rule 8: watermarks rise only where the low bound equals the promise.',
    caughtBy: ['script'],
    script: 'no tombstone is collected before the ballots have settled',
    edits: [
      {
        file: ballots,
        find: '|| !this.isSettled(partition)) return null',
        replace: ') return null'
      }
    ]
  },
  {
    name: 'low-bound-outlives-damage',
    rule: 'Rule 8: damage voids the low bound.',
    caughtBy: ['script'],
    script: 'a damaged replica gives up its low bound',
    edits: [{ file: ballots, find: "'damaged', lowBound: firstBallot", replace: "'damaged'" }]
  },
  {
    name: 'old-ballot-not-suspect',
    rule: 'Rule 9: a version below the low bound needs a peer check.',
    caughtBy: ['linearizable'],
    script: 'a late version of a deposed proposer does not undo a collected delete',
    edits: [
      {
        file: 'repair/ingest/resurrection-rule.ts',
        find: 'return isBelowLowBound === true ||',
        replace: 'return'
      }
    ]
  },
  {
    name: 'sender-is-no-witness',
    rule: 'Rule 9: the word of an intact sender is enough.',
    caughtBy: ['quarantine'],
    script: 'the last holder of a version keeps it',
    edits: [
      {
        file: 'repair/ingest/resurrection-rule.ts',
        find: "if (sender === 'has' || sender === 'damaged') return mayBeCollected",
        replace: 'if (false) return mayBeCollected'
      }
    ]
  },
  {
    name: 'reverted-sender-believed',
    rule: 'Rule 9: two replicas that have collected a key outvote its holder.',
    caughtBy: ['linearizable'],
    script: 'a row that reverts after a collection stays deleted',
    edits: [
      {
        file: 'repair/ingest/resurrection-rule.ts',
        find: 'mayBeCollected && !inDoubt',
        replace: 'false'
      }
    ]
  },
  {
    name: 'reverted-proposer-believed',
    rule: 'Rule 9: the proposer checks a value that no other replica has.',
    caughtBy: ['linearizable'],
    script: 'a row that reverts after a collection stays deleted',
    edits: [
      { file: round, find: 'await checkLoneValue(context, key, own, found)', replace: 'true' }
    ]
  },
  {
    name: 'trust-beside-sources',
    rule: 'Rule 11: a replica that can catch up does not vote on trust.',
    caughtBy: ['linearizable'],
    script: 'all replicas restart, one of them from a snapshot of its last run',
    edits: [
      {
        file: goals,
        find: '!hasCaughtUpToVote({ ...view, caughtUp: sources }) &&',
        replace: ''
      }
    ]
  },
  {
    name: 'vote-without-catch-up',
    rule: 'Rule 10: after a start, a replica catches up before it votes.',
    caughtBy: ['linearizable'],
    script: 'an old copy catches up before it votes',
    edits: [
      { file: catchUp, find: 'if (isTrusted ||', replace: "if (view.row.disk === 'sound' ||" }
    ]
  },
  {
    name: 'catch-up-with-one',
    rule: 'Rule 10: the sources of a catch-up are a majority.',
    caughtBy: ['linearizable'],
    script: 'a wiped replica does not vote after it has met one of two others',
    edits: [
      {
        file: goals,
        find: 'isMetBy(layoutMajority(layout, partition, ring.dead), isIntact)',
        replace: 'layout.replicas[partition].some(isIntact)'
      }
    ]
  },
  {
    name: 'former-replicas-wait',
    rule: 'Rule 10: unsound replicas of a newer layout do not wait for each other.',
    caughtBy: ['script'],
    script: 'two former replicas vote again when a cancel crosses the completion of a change',
    edits: [{ file: goals, find: 'i > 0 && isUnsound(id)', replace: 'false' }]
  },
  {
    name: 'disk-never-trusted',
    rule: 'Rule 11: an intact replica votes after five seconds if another is missing.',
    caughtBy: ['script'],
    script: 'a restart beside a dead node blocks a key for less than ten seconds',
    edits: [{ file: catchUp, find: 'if (isTrusted ||', replace: 'if (' }]
  },
  {
    name: 'start-counter-no-evidence',
    rule: 'Rule 11: a start counter that a disk has not issued makes it unsound.',
    caughtBy: ['linearizable'],
    script: 'a start counter reveals an old copy',
    edits: [
      {
        file: ballots,
        find: '() => { this.markCopied() options.onOldDisk() }',
        replace: '() => {}'
      }
    ]
  },
  {
    name: 'damaged-disk-trusted',
    rule: 'Rule 11: a damaged replica does not vote on trust.',
    caughtBy: ['linearizable'],
    script: 'a damaged replica is not trusted',
    edits: [{ file: goals, find: "row.disk === 'sound'", replace: "row.disk !== 'unsound'" }]
  },
  {
    name: 'earlier-start-counts',
    rule: 'Rule 12: a tally drops the votes of an earlier start.',
    caughtBy: ['linearizable'],
    script: 'a vote from before a wipe does not count',
    edits: [
      {
        file: 'server/paxos/vote-tally.ts',
        find: 'answer.start >= this.#startOf(replica)',
        replace: 'true'
      }
    ]
  },
  {
    name: 'majority-of-newest-layout',
    rule: 'Rule 13: a command needs a majority in every layout in force.',
    caughtBy: ['linearizable'],
    script: 'the new replicas alone decide nothing during a change',
    edits: [
      {
        file: 'ring/quorum.ts',
        find: 'ring.inForce.flatMap(',
        replace: 'ring.inForce.slice(-1).flatMap('
      }
    ]
  },
  {
    name: 'completion-without-votes',
    rule: 'Rule 13: a layout completes by catch-ups with a voting majority.',
    caughtBy: ['linearizable'],
    script: 'a change completes only with replicas that vote',
    edits: [{ file: goals, find: 'isOld && (theirs.votes || !isInUse)', replace: 'isOld' }]
  }
]
