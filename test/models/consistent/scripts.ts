import { emptyDisk } from './disk.ts'
import { damageRow } from './faults.ts'
import { announceLayout } from './membership.ts'
import { ticksPerBallot } from './proposer.ts'
import { leaseTicks } from './round.ts'
import type { Rule } from './rules.ts'
import { beginProofs } from './sessions.ts'
import type { Stage } from './stage.ts'
import { acceptLoss, tryToVote } from './voting.ts'
import { skewTicksMax } from './world.ts'

/** Among five replicas, only A has a tombstone. Only E has a later version, which is built on the deleted value. */
function strandRivals(s: Stage): void {
  s.run('ABCDE', 'put')
  s.strand('ABC', 'delete')
  s.report('A')
  s.strand('ECD', 'append')
  s.run('ABC', 'get', 'l')
}

/** E adopts the low bound of D. If that is false, the tombstone is collected and the version of E appears after it. */
function collectBesideRival(s: Stage): void {
  s.only('ABCDE')
  s.node('E').disk.lowBound = s.node('D').disk.lowBound
  s.collect('ABC')
  s.run('ABC', 'get')
  s.run('EDC', 'get')
}

/** A value returns on one disk after its tombstone was collected. */
function revertAfterCollection(s: Stage, name: string): void {
  s.run('ABC', 'put')
  const value = s.rowOn('A')
  s.run('ABC', 'delete')
  s.settle('ABC')
  s.report('A')
  s.collect('ABC')
  s.revert(name, value)
  s.run('ABC', 'get')
}

/** A and B confirm a write after D and E were filled. Then C, D and E come into force beside A, B and C. */
function enterJointPhase(s: Stage): void {
  const tell = (names: string) => {
    for (const name of names) s.node(name).disk.epoch = s.world.epoch
  }
  s.run('ABCDE', 'put')
  announceLayout(s.world, s.node('D'), [...'CDE'].map(s.node))
  tell('E')
  s.join('DE')
  s.run('AB', 'append')
  s.only('CDE')
  s.move('D')
  tell('CE')
}

/** All replicas return from copies that lack the last term. They must serve again, with greater revisions. */
function restoreAll(s: Stage): void {
  s.run('ABC', 'put')
  const copy = s.node('A').snapshot()
  const lost = s.run('BAC', 'append') ?? 0n
  s.world.run(5 * ticksPerBallot)
  s.restart('ABC', { ...copy, state: 'copy' })
  s.world.histories.k.pop()
  s.join('ABCABC')
  s.expect((s.run('ABC', 'append') ?? 0n) > lost, 'a write gets a new revision')
}

/** Ends soon enough for the next command to find the lease held, whatever the skew. */
function takeLease(s: Stage): void {
  s.send('A', 'lease')
  s.world.run(2)
}

/** The scripts of these rules need five replicas. */
export const rulesOfFive: readonly Rule[] = [
  'lowBoundFromAll',
  'damageVoidsLowBound',
  'senderIsWitness',
  'dropEarlierStarts'
]

/** Schedules that pass with their rule and go wrong without it. Random lives soon need each rule that has none. */
export const scripts: Partial<Record<Rule, (s: Stage) => void>> = {
  refuseLowerBallots(s) {
    s.run('ABC', 'put')
    s.holding('AC', 'accept', () => {
      s.only('AC')
      s.send('A', 'append')
      s.world.run(1)
      s.only('BC')
      s.send('B', 'append')
      s.world.run(5)
      s.only('AC')
    })
  },

  readBeforeWrite(s) {
    s.run('ABC', 'put')
    s.settle('ABC')
    s.revert('A', null)
    s.run('ABC', 'append')
  },

  readsHearAll(s) {
    s.run('AB', 'put')
    s.revert('A', null)
    s.only('ABC')
    s.holding('BA', 'read answer', () => {
      s.send('A', 'append')
      s.world.run(2)
    })
  },

  abstainersReturnRows(s) {
    s.run('AB', 'put')
    s.restart('B')
    s.revert('A', null)
    s.run('ABC', 'append')
  },

  memoryNeedsSameRow(s) {
    s.run('ABC', 'put')
    const value = s.rowOn('A')
    s.run('ABC', 'append')
    s.revert('A', value)
    s.run('ABC', 'append')
  },

  memoryEndsWithTerm(s) {
    s.run('ABC', 'put')
    s.run('BC', 'append')
    s.run('BA', 'get', 'l')
    s.run('AC', 'append')
  },

  memoryFollowsWrites(s) {
    s.run('ABC', 'delete')
    const tombstone = s.rowOn('A')
    takeLease(s)
    s.revert('A', tombstone)
    s.run('ABC', 'get')
  },

  readsConfirmBallot(s) {
    s.run('ABC', 'put')
    s.run('BC', 'append')
    s.run('A', 'get')
  },

  expiringIsNotRemembered(s) {
    takeLease(s)
    s.node('A').leap = leaseTicks
    s.run('ABC', 'get')
  },

  newExpiryNeedsVoters(s) {
    s.run('ABC', 'delete')
    s.node('A').leap = -leaseTicks
    takeLease(s)
    s.run('ABC', 'get')
  },

  applyToWhatWasRead(s) {
    s.run('ABC', 'put')
    s.forget('A')
    s.send('A', 'append')
    s.revert('A', null)
    s.world.run(2)
  },

  readsNeedMajority(s) {
    s.run('ABC', 'get')
    s.run('BC', 'put')
    s.run('A', 'get')
  },

  writeBack(s) {
    s.run('ABC', 'put')
    s.strand('AB', 'append')
    s.strand('CB', 'append')
    s.only('AB')
    s.repair('A', 'B')
    s.run('BA', 'get')
    s.run('CB', 'get')
  },

  chosenNeedsMajority(s) {
    s.run('AB', 'put')
    s.revert('B', null)
    s.forget('A')
    s.run('ABC', 'get')
    s.expect(s.rowOn('B') !== null, 'the read has restored the second copy')
  },

  failedRoundEndsTerm(s) {
    s.run('ABC', 'put')
    const value = s.rowOn('A')
    // A forgets each of two failed writes, so neither is built on the other. Late messages bring them to B and C.
    const rivals = [...'BC'].map((name) => {
      s.strand('ABC', 'append')
      const { rows } = s.node('A').disk
      s.revert('A', value)
      return { name, rows }
    })
    for (const { name, rows } of rivals) s.node(name).disk.rows = rows
    // No confirmed write is lost, so the reads are within the promise.
    s.node('A').fault = 'none'
    s.forget('A')
    s.run('AB', 'get')
    s.run('BC', 'get')
  },

  expiryIsWritten(s) {
    s.node('A').skew = skewTicksMax
    s.node('B').skew = 0
    s.run('ABC', 'lease')
    s.world.run(22)
    s.run('ABC', 'get')
    s.run('BAC', 'get')
  },

  ballotFromTime: restoreAll,

  promiseTravels(s) {
    s.run('ABC', 'put')
    s.holding('AB', 'accept', () => {
      s.only('AB')
      s.send('A', 'append')
      s.world.run(1)
      s.only('BC')
      s.send('C', 'append')
      s.world.run(1)
      s.only('ABC', 'accept')
      s.restart('B', emptyDisk)
      tryToVote(s.world, s.node('B'))
      s.world.run(4)
    })
  },

  lowBoundFromAll(s) {
    strandRivals(s)
    s.only('ABCD')
    s.settle('ABCD')
    collectBesideRival(s)
  },

  proofsNeedLowBound(s) {
    s.run('ABC', 'put')
    s.strand('AB', 'delete')
    s.report('A')
    s.strand('CB', 'append')
    s.collect('AB')
    s.run('AB', 'get')
    s.run('CB', 'get')
  },

  damageVoidsLowBound(s) {
    strandRivals(s)
    s.repair('A', 'B')
    s.only('ABCDE')
    s.settle('A')
    s.only('ABCD')
    damageRow(s.world, s.node('A'), 'k')
    s.join('A')
    s.catchUp('BCD', 'A')
    collectBesideRival(s)
  },

  oldBallotsAreSuspects(s) {
    s.run('ABC', 'put')
    s.report('A')
    s.strand('AB', 'append')
    s.holding('AB', 'session', () => {
      s.repair('A', 'B')
      s.world.isHeld = () => false
      s.run('BC', 'delete')
      s.report('B')
      s.only('ABC')
      s.settle('BAC')
      s.collect('ABC')
    })
    s.run('BAC', 'get')
  },

  senderIsWitness(s) {
    s.run('ABCDE', 'put')
    s.settle('ABCDE')
    s.strand('ABCDE', 'append')
    s.report('A')
    beginProofs(s.world)
    s.prove(['BC', 'BD', 'BE', 'CD', 'CE', 'DE', 'AB'])
    s.only('ACDE')
    s.restart('A', emptyDisk)
    s.join('A')
    // Only B has the version now, and yet the proofs add up.
    s.only('ABCDE')
    s.prove(['AC', 'AD', 'AE'])
    s.catchUp('AB', 'C')
  },

  twoOutvoteSender: (s) => revertAfterCollection(s, 'B'),

  twoOutvoteProposer: (s) => revertAfterCollection(s, 'A'),

  catchUpWithMajority(s) {
    s.run('AB', 'put')
    s.only('BC')
    s.restart('B', emptyDisk)
    s.join('B')
    s.run('CB', 'get')
  },

  trustOnlyWithoutSources(s) {
    const snapshot = s.node('A').snapshot()
    s.run('AB', 'put')
    s.restart('A', snapshot)
    s.restart('BC')
    s.world.run(20)
    s.only('ABC')
    s.join('ABC')
    s.run('AC', 'get')
  },

  startCounterIsEvidence(s) {
    const snapshot = s.node('B').snapshot()
    s.restart('B')
    s.join('B')
    s.run('AB', 'put')
    s.only('BC')
    s.restart('B', snapshot)
    s.join('BBBB')
    s.run('CB', 'get')
  },

  damageIsEvidence(s) {
    s.run('AB', 'put')
    s.only('BC')
    damageRow(s.world, s.node('B'), 'k')
    s.join('BBB')
    s.run('CB', 'get')
  },

  dropEarlierStarts(s) {
    s.run('ABCDE', 'put')
    s.holding('AC', 'accept', () => {
      s.only('ABC')
      s.send('A', 'append')
      s.world.run(1)
      s.only('BCDE')
      s.restart('B', emptyDisk)
      tryToVote(s.world, s.node('B'))
      s.world.run(2)
      s.only('AC')
    })
    s.run('DBE', 'get')
  },

  jointQuorums(s) {
    enterJointPhase(s)
    s.run('DCE', 'get')
  },

  completeByMajority(s) {
    enterJointPhase(s)
    s.move('DED')
    s.run('DCE', 'get')
  },

  copiesMerge: restoreAll,

  copiesWaitForAll(s) {
    const copy = s.node('A').snapshot()
    s.run('AB', 'put')
    s.restart('AB', { ...copy, state: 'copy' })
    s.only('ABC')
    s.join('ABAB')
    s.run('ABC', 'get')
  },

  operatorAcceptsLoss(s) {
    s.run('ABC', 'put')
    s.only('BC')
    s.restart('B', emptyDisk)
    s.join('BBB')
    s.expect(s.run('CB', 'get') === null, 'the key waits for A')
    s.each('B', acceptLoss)
    s.join('B')
    s.expect(s.run('CB', 'append') !== null, 'the key is served again')
  }
}
