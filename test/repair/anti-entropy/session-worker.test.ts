import assert from 'node:assert/strict'
import { test } from 'node:test'
import { leavesPerPartition } from '../../../core/limits.ts'
import { type SessionPorts, SessionWorker } from '../../../repair/anti-entropy/session-worker.ts'

/** Lists one leaf in each of 64 partitions on a busy node, and counts how often the session gives way. */
async function pausesOfListing(isUrgent: boolean): Promise<number> {
  let pauses = 0
  const budget = {
    isBusy: true,
    isUrgent,
    tickMs: 2,
    worked() {},
    async sleep() {},
    giveWay: async () => ++pauses
  }
  const replica = { list: async (partition: number) => [{ partition }] }
  const ports = {
    budget,
    scopes: { allKeys: { replica } },
    clock: { monotonic: () => 0 }
  } as unknown as SessionPorts
  const leaves = Array.from({ length: 64 }, (_, partition) => partition * leavesPerPartition)
  assert.equal((await new SessionWorker(ports, 'n2', 'allKeys').list(leaves)).length, 64)
  return pauses
}

test('on a busy node, only urgent repair lists many partitions between two pauses', async () => {
  assert.equal(await pausesOfListing(false), 64)
  assert.equal(await pausesOfListing(true), 4)
})
