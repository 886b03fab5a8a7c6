import type { Rule } from './rules.ts'
import type { Script, Steps } from './script.ts'

/** Node 0 holds the only copy of a reported write, and stops being a replica. */
function leaveWithOnlyCopy(steps: Steps, members = [0, 1, 2, 3, 4, 5]): void {
  steps.write(0)
  steps.report(0)
  steps.change(1, [1, 2, 3], { members })
}

/** A hint on node 5 for node 2 is the only copy of a write, whose coordinator has lost its disk. */
function hintOnlyCopy(steps: Steps): void {
  steps.write(0, { hint: { on: 5, for: 2 } })
  steps.replaceDisk(0)
  steps.sessions(0, 1)
}

/** Node 0 and a hint on node 5 hold a write. Node 0 stops being a replica. */
function leaveWithSloppyWrite(steps: Steps): void {
  steps.write(0, { hint: { on: 5, for: 2 } })
  steps.change(1, [1, 2, 3])
}

/** Scripts for the rules of handover, settling and watermarks. */
export const handoverScripts = {
  // Node 0 returns without its row. By its old watermark, it would have deleted the value.
  formerReplicaIsUnfilled(steps) {
    steps.write(0, { to: [1, 2] })
    steps.prove(0)
    steps.announce(0, [3, 4, 5])
    steps.putInForce(0)
    for (const id of [3, 4]) steps.sessions(id, 0, 1)
    steps.complete(3)
    for (const id of [0, 1, 2]) steps.handOver(id, 3, 4)
    steps.announce(3, [0, 1, 2])
    steps.putInForce(3)
    steps.read(5)(0, 1, 3, 4)
  },

  leftoversBecomeHints: leaveWithOnlyCopy,

  // Both copies of the write end up on node 2.
  identicalOnMajority(steps) {
    leaveWithSloppyWrite(steps)
    steps.handOver(5, 2)
    steps.handOver(0, 2, 1, 3)
    steps.replaceDisk(2)
  },

  hintsReachMajority(steps) {
    leaveWithSloppyWrite(steps)
    steps.handOver(0, 2, 1, 3)
    steps.handOver(5, 2)
    steps.replaceDisk(2)
  },

  // The second write lacks the first, but a context that names it covers both.
  intervalEndsWithRow(steps) {
    leaveWithOnlyCopy(steps)
    steps.compare(0, 1)
    steps.change(1, [0, 1, 2])
    const second = steps.write(0, { to: [1, 2] })
    steps.write(1, { to: [0, 2], deletes: second })
  },

  hintsFollowLayout(steps) {
    hintOnlyCopy(steps)
    steps.change(0, [0, 1, 3])
    steps.handOver(5, 0, 1)
  },

  // Node 2 has left and begins to join again. After the cancel, it is not asked for a statement.
  hintsSkipPending(steps) {
    hintOnlyCopy(steps)
    steps.change(0, [0, 1, 3], { members: [0, 1, 3, 5] })
    steps.settle(0)
    steps.announce(0, [0, 1, 2])
    steps.handOver(5, 0, 1)
    steps.cancel(0)
    steps.complete(0)
    steps.settle(0)
  },

  formerReplicasState(steps) {
    leaveWithOnlyCopy(steps, [1, 2, 3])
    steps.settle(1)
  },

  statementAwaitsHandover(steps) {
    leaveWithOnlyCopy(steps)
    steps.compare(0, 1)
    steps.settle(1)
  },

  statementAwaitsLeaver(steps) {
    hintOnlyCopy(steps)
    steps.change(0, [0, 1, 2], { members: [0, 1, 2] })
    steps.settle(0)
  },

  // While node 0 is a pending replica, its row is no leftover. The cancel makes it one again.
  noStatementWhileFilling(steps) {
    leaveWithOnlyCopy(steps, [1, 2, 3])
    steps.announce(1, [0, 1, 2])
    steps.settle(1)
    steps.cancel(1)
    steps.complete(1)
    steps.settle(1)
  },

  // Node 5 is a fallback by a layout that only node 0 knows, and that a concurrent change supersedes.
  statementCarriesMetadata(steps) {
    steps.change(0, [0, 1, 2], { members: [0, 1, 2] })
    steps.settle(0)
    steps.cutOff(0, 5)
    steps.change(0, [0, 1, 2])
    hintOnlyCopy(steps)
    steps.change(1, [0, 1, 2], { members: [0, 1, 2] })
    steps.cutOff(5)
    steps.gossip(1)
    steps.settle(1)
  },

  // Node 5 begins to leave. After the cancel it is a member, whose statement ignores hints.
  leaversHoldReports(steps) {
    hintOnlyCopy(steps)
    steps.announce(0, [0, 1, 2], { members: [0, 1, 2] })
    steps.putInForce(0)
    steps.report(0)
    steps.cancel(0)
    steps.complete(0)
    steps.settle(0)
  },

  concludesOnlySettled: leaveWithOnlyCopy,

  // The floor of the backup passes a tombstone that is still in a leftover row.
  floorOnlySettled(steps) {
    const value = steps.write(0, { to: [1, 2] })
    steps.write(0, { deletes: value })
    steps.change(1, [1, 2, 3])
    steps.prove(1)
    steps.backUp(1)
    steps.handOver(0, 1, 2)
    steps.settle(1)
    steps.prove(1)
    steps.replaceDisk(1)
    steps.arrive(2, value)
  },

  // Three of five replicas prove a table with a write that only the fifth holds.
  proofsOfOneEpoch(steps) {
    steps.change(0, [0, 1, 2, 3, 4])
    steps.settle(0)
    const value = steps.write(0, { to: [1, 2, 3, 4] })
    steps.write(4, { deletes: value })
    for (const id of [0, 4]) steps.report(id)
    steps.sessions(0, 1, 2)
    steps.sessions(1, 2)
    steps.change(0, [0, 1, 2])
    for (const id of [3, 4]) steps.handOver(id, 0, 1)
    steps.settle(0)
    steps.cutOff(2)
    steps.prove(0)
    steps.cutOff()
    steps.arrive(0, value)
  }
} satisfies Partial<Record<Rule, Script>>
