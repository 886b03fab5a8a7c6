import type { Rule } from './rules.ts'
import type { Script, Steps } from './script.ts'
import type { Version } from './versions.ts'

/** A value is deleted and collected. Only the backup of node 0 still has it. */
function deleteAfterBackup(steps: Steps): Version {
  const value = steps.write(0, { to: [1, 2] })
  steps.backUp(0)
  steps.write(0, { to: [1, 2], deletes: value })
  steps.prove(0)
  return value
}

/** Two new replicas get a deleted value from an old disk. They must not outvote node 1. */
function fillFromOldDisk(steps: Steps): void {
  deleteAfterBackup(steps)
  steps.die(2)
  steps.replaceDisk(0)
  steps.announce(1, [3, 4, 5], { dead: [2] })
  for (const id of [3, 4]) steps.sessions(id, 0)
  steps.putInForce(1)
  steps.sessions(3, 1)
}

/** A layout of nodes 3, 4 and 5 comes into force. Two of them have sessions with these nodes. */
function moveAway(steps: Steps, ...old: readonly number[]): void {
  steps.announce(1, [3, 4, 5])
  steps.putInForce(1)
  for (const id of [3, 4]) steps.sessions(id, ...old)
}

/** Scripts for the rules of epochs, dead nodes, filling and completion. */
export const changeScripts = {
  // Node 2 has missed the change, and writes by the old layout.
  fence(steps) {
    steps.pause(2)
    moveAway(steps, 0, 1)
    steps.complete(3)
    steps.resume(2)
    steps.write(2, { to: [0] })
    steps.read(5)(3, 4)
  },

  // An old disk and a node that missed the change form a quorum of the old layout.
  asksBeforeServing(steps) {
    steps.backUp(0)
    steps.pause(2)
    moveAway(steps, 0, 1)
    steps.complete(3)
    steps.resume(2)
    steps.replaceDisk(0)
    steps.write(0, { to: [2] })
    steps.read(5)(3, 4)
  },

  // Node 0 answers before it gets the write, and node 4 never gets it.
  oneEpochPerRequest(steps) {
    steps.announce(0, [0, 3, 4])
    steps.sessions(4, 0)
    steps.write(1, { to: [2] })
    const ask = steps.read(5)
    ask(0)
    steps.putInForce(0)
    steps.sessions(0, 1)
    steps.sessions(3, 1, 2)
    steps.complete(3)
    ask(4, 3)
  },

  // The operator takes a paused node for dead, and cancels in time.
  deadOnlyInForce(steps) {
    steps.write(2)
    steps.pause(2)
    steps.announce(0, [0, 1, 3], { dead: [2] })
    steps.cancel(0)
  },

  quorumOfTheLiving(steps) {
    steps.write(0, { to: [1, 2] })
    steps.die(1)
    steps.die(2)
  },

  // Node 0 has an old disk, and node 3 was never filled.
  onlyCurrentServeReads(steps) {
    deleteAfterBackup(steps)
    steps.announce(0, [0, 1, 3])
    steps.putInForce(0)
    steps.sessions(0, 1)
    steps.sessions(1, 0)
    steps.complete(0)
    steps.replaceDisk(0)
    steps.read(5)(0, 3)
  },

  onlyCurrentFill: fillFromOldDisk,

  // An old message gives a deleted value to two new replicas. They must not outvote node 1.
  unfilledAbstain(steps) {
    const value = deleteAfterBackup(steps)
    steps.die(2)
    steps.replaceDisk(0)
    steps.announce(1, [3, 4, 5], { dead: [2] })
    steps.putInForce(1)
    for (const id of [3, 4]) steps.arrive(id, value)
    steps.sessions(3, 1)
  },

  // An old message gives a deleted value to two new replicas, which then adopt the watermark.
  catchUpChecksOldVersions(steps) {
    const value = deleteAfterBackup(steps)
    steps.announce(0, [0, 3, 4])
    steps.putInForce(0)
    for (const id of [3, 4]) steps.arrive(id, value)
    for (const id of [3, 4]) steps.catchUp(id, 0)
  },

  fillsItselfAsLastResort(steps) {
    for (const id of [0, 1, 2]) steps.replaceDisk(id)
  },

  // Nodes 3 and 4 are filled, miss a cancel and a delete, and join again. Each blocks the other.
  lacksOutweighsLowFloor(steps) {
    steps.change(0, [0, 1, 2], { members: [0, 1, 2] })
    steps.settle(0)
    const value = steps.write(0, { to: [1, 2] })
    steps.announce(0, [0, 3, 4])
    for (const id of [3, 4]) steps.sessions(id, 0)
    steps.cutOff(3, 4)
    steps.cancel(0)
    steps.complete(0)
    steps.settle(0)
    steps.write(0, { to: [1, 2], deletes: value })
    steps.prove(0)
    steps.announce(0, [0, 3, 4])
    steps.putInForce(0)
  },

  // The old replicas acknowledge a write after they have filled the new ones.
  sessionsOfOneEpoch(steps) {
    steps.announce(0, [3, 4, 5])
    for (const id of [3, 4]) steps.sessions(id, 0, 1)
    steps.write(0, { to: [1] })
    steps.putInForce(0)
    steps.complete(0)
    steps.read(5)(3, 4, 0, 1)
  },

  majorityOfEachOldLayout(steps) {
    steps.write(1, { to: [2] })
    moveAway(steps, 0)
    steps.complete(3)
    steps.read(5)(3, 4, 0, 1)
  },

  majorityOfNewLayout(steps) {
    steps.write(1, { to: [2] })
    moveAway(steps, 0)
    steps.sessions(5, 0, 1)
    steps.complete(5)
    steps.read(5)(3, 4, 0, 1, 2)
  },

  // The east is retired. Four of the six old replicas are a majority, but lack a write with the local quorum of the east.
  majorityInEachRegion(steps) {
    steps.change(0, [0, 1, 2, 3, 4, 5], { isByRegion: true })
    steps.write(0, { to: [1], quorum: 'east' })
    steps.announce(0, [3, 4, 5], { isByRegion: true })
    steps.putInForce(0)
    steps.sessions(3, 2, 4, 5)
    steps.sessions(4, 2, 3, 5)
    steps.complete(3)
    steps.read(2, 'east')(3, 4, 0, 1)
  },

  // A cancel meets a layout that is complete elsewhere, and has taken a write on its own.
  unchangedInEveryLayout(steps) {
    moveAway(steps, 0, 1)
    steps.cutOff(3, 4, 5)
    steps.complete(3)
    steps.write(3, { to: [4] })
    steps.cancel(0)
    steps.complete(0)
    steps.read(0)(0, 1)
  },

  // Node 0 completes a change on its own, while the others move the key away.
  unchangedNeedsMajority(steps) {
    steps.cutOff(0)
    moveAway(steps, 1, 2)
    steps.cutOff(3, 4, 5)
    steps.complete(3)
    steps.write(3, { to: [4] })
    steps.announce(0, [0, 1, 2])
    steps.cancel(0)
    steps.complete(0)
    steps.read(0)(0, 1)
  }
} satisfies Partial<Record<Rule, Script>>
