import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type QueueEntry, startDueSessions } from '../../../repair/schedule/session-queue.ts'

/** The partition that has only one copy left. */
const endangered = 9

/** Runs the queue at the time 100. Returns the sessions that have started, in their order. */
function run(entries: readonly Omit<QueueEntry, 'start'>[], concurrency: number, slow = '') {
  const started = new Map<string, readonly number[]>()
  const running = {
    get freeSlots() {
      return concurrency - started.size
    },
    makeWayFor() {},
    isRunningWith: (peer: string) => started.has(peer),
    isFree: (partition: number) => !started.values().some((held) => held.includes(partition))
  }
  const queue = entries.map((entry) => ({
    ...entry,
    start: (free: readonly number[]) => started.set(entry.peer, free)
  }))
  startDueSessions(
    queue,
    running,
    100,
    (partition) => (partition === endangered ? 1 : 2),
    (peer) => peer !== slow
  )
  return started
}

test('due sessions start by reason, then the most overdue first, until the slots are full', () => {
  const started = run(
    [
      { partitions: [1], peer: 'n1', dueMs: 20, reason: 'round' },
      { partitions: [2], peer: 'n2', dueMs: 10, reason: 'round' },
      { partitions: [3], peer: 'n3', dueMs: 90, reason: 'operator' },
      { partitions: [4], peer: 'n4', dueMs: 100, reason: 'membership' },
      { partitions: [5], peer: 'n5', dueMs: 101, reason: 'membership' }
    ],
    3
  )
  assert.deepEqual([...started.keys()], ['n4', 'n3', 'n2'])
})

test('a session with a slow peer starts after all others', () => {
  const started = run(
    [
      { partitions: [1], peer: 'n1', dueMs: 0, reason: 'operator' },
      { partitions: [1, 2], peer: 'n2', dueMs: 50, reason: 'round' }
    ],
    2,
    'n1'
  )
  assert.deepEqual([...started.keys()], ['n2'])
})

test('among sessions with the same reason, the one with the fewest copies starts first', () => {
  const started = run(
    [
      { partitions: [1, 2], peer: 'n1', dueMs: 0, reason: 'membership' },
      { partitions: [3, endangered], peer: 'n2', dueMs: 50, reason: 'membership' }
    ],
    1
  )
  assert.deepEqual([...started.keys()], ['n2'])
})

test('an entry waits while its peer or all its partitions are in a session, and lets later entries pass', () => {
  const started = run(
    [
      { partitions: [1, 2], peer: 'n1', dueMs: 0, reason: 'membership' },
      { partitions: [3], peer: 'n1', dueMs: 0, reason: 'operator' },
      { partitions: [1], peer: 'n2', dueMs: 0, reason: 'priority' },
      { partitions: [2, 3], peer: 'n3', dueMs: 0, reason: 'round' }
    ],
    4
  )
  assert.deepEqual(Object.fromEntries(started), { n1: [1, 2], n3: [3] })
})
