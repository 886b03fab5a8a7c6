import assert from 'node:assert/strict'
import { sumOf } from '../../../core/lists.ts'
import { deliver } from './rule-scripts.ts'
import type { Script, Stage } from './stage.ts'

export const ballastRows = 600
/** At this rate, the ballast takes more than a minute. */
const slowRepair = ['repair.maxBytesPerSecond=32768']

/** Writes rows of a plain bucket to all replicas. */
export async function writeBallast(s: Stage): Promise<void> {
  const value = Buffer.alloc(4000, '.')
  const request = { contentType: 'text/plain', meta: [], value, w: 'all', sloppy: false } as const
  const writes = Array.from({ length: ballastRows }, (_, i) =>
    s.node('A').data.put('ballast', `k${i}`, request)
  )
  await s.cluster.sim.settle(Promise.all(writes))
}

/** Writes the ballast and `k`, and lets the watermarks pass them. */
async function writeAndProve(s: Stage): Promise<void> {
  await writeBallast(s)
  await s.run('A', 'put')
  await s.repair('ABC')
}

export function rowsOn(s: Stage, name: string): number {
  const { trees } = s.node(name)
  const partitions = Array.from({ length: trees.partitions }, (_, partition) => partition)
  return sumOf(partitions, (partition) => trees.snapshot(partition).keys)
}

/** All replicas collect `k`. B then loses its disk, and catches up only for its vote. Resolves with the deleted version. */
async function collectAndWipe(s: Stage) {
  await s.run('A', 'put')
  const deleted = s.versionOn('A')
  await s.run('A', 'delete')
  await s.repair('ABC')
  assert.equal(s.versionOn('A'), undefined)
  await s.restart('B', new Map())
  await s.catchUp('ABC')
  assert.ok(s.votes('B'))
  return deleted
}

/** Schedules in which a replica votes before it has the rows of its other buckets (docs/internals/consistent.md#rules). */
export const fillScripts = {
  'a wiped replica votes while its other rows are on their way': {
    settings: slowRepair,
    async play(s) {
      await writeAndProve(s)
      await s.restart('B', new Map())
      await s.repair('ABC')
      assert.ok(s.votes('B'), 'B votes')
      const rows = rowsOn(s, 'B')
      assert.ok(rows > 1 && rows < ballastRows / 2, `B is being filled, and has ${rows} rows`)
      await s.cluster.kill(s.id('A'))
      await s.catchUp('BC')
      await s.run('C', 'append')
      await s.run('B', 'get')
    }
  },

  'a replica that restarts catches up with one that is being filled': {
    settings: slowRepair,
    async play(s) {
      await writeAndProve(s)
      await s.restart('B', new Map())
      await s.catchUp('ABC')
      s.only('AB')
      await s.run('A', 'append')
      await s.restart('C')
      await s.catchUp('ABC')
      assert.ok(s.votes('C'), 'C votes')
      assert.ok(rowsOn(s, 'B') < ballastRows / 2, 'B is not filled')
      s.only('BC')
      await s.run('C', 'get')
    }
  },

  'two wiped replicas vote after a recovery, also where no consistent key lies': {
    async play(s) {
      await writeAndProve(s)
      for (const name of 'BC') await s.restart(name, new Map())
      await s.catchUp('ABC')
      s.connect('ABC')
      await s.cluster.sim.settle(s.node('A').membership.recover({ force: true }))
      await s.catchUp('ABC')
      for (const name of 'BC')
        assert.deepEqual(s.node(name).repair.ballots.catchUps.abstentions, [])
      await s.run('B', 'get')
    }
  },

  'a catch-up for votes does not queue behind the pages of a fill': {
    settings: ['repair.maxBytesPerSecond=4096'],
    async play(s) {
      await writeBallast(s)
      await s.run('A', 'put')
      await s.restart('B', new Map())
      for (const name of 'ABC') void s.node(name).repair.governor.budget.take(2 ** 20, s.id('A'))
      await s.catchUp('ABC')
      assert.ok(s.votes('B'), 'B votes')
    }
  },

  'a collected value does not return to a replica that has only its vote': {
    settings: ['tombstones.graceMs=0'],
    async play(s) {
      await deliver(s, await collectAndWipe(s), 'A', 'B')
      assert.equal(s.versionOn('B'), undefined, 'B refuses the deleted value')
      await s.run('B', 'get')
    }
  },

  'the watermark of a vote survives a crash': {
    settings: ['tombstones.graceMs=0'],
    async play(s) {
      const deleted = await collectAndWipe(s)
      await s.restart('B')
      await deliver(s, deleted, 'A', 'B')
      await s.catchUp('ABC')
      await s.run('B', 'get')
    }
  }
} satisfies Record<string, Script>
