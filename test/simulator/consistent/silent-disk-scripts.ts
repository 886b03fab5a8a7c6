import assert from 'node:assert/strict'
import { ballotRows } from '../../../storage/rows/ballot-store.ts'
import type { Script, Stage } from './stage.ts'

const rowOn = (s: Stage, name: string) => s.host(name).disk.peek(s.k.key.id)

/** Appends to `k` on A and B, while C misses the write. */
async function writeWithoutC(s: Stage): Promise<void> {
  s.only('AB')
  await s.run('A', 'append')
  s.only('ABC')
}

/** Writes `k`, deletes it and has it collected. Returns the row of its value. */
async function collectValue(s: Stage): Promise<Buffer | undefined> {
  await s.run('A', 'put')
  const row = rowOn(s, 'A')
  await s.run('A', 'delete')
  for (let i = 0; i < 3 && [...'ABC'].some(s.versionOn); i++) await s.repair('ABC')
  assert.ok(![...'ABC'].some(s.versionOn), 'the tombstone is collected')
  return row
}

/** Schedules in which one disk goes back without a sign, and the other two must outvote it. */
export const silentDiskScripts = {
  'a row that vanishes on the proposer does not reset its key': {
    async play(s) {
      await s.run('A', 'put')
      await s.repair('ABC')
      s.revertRow('A')
      await s.run('A', 'append')
      await s.repair('ABC')
      await s.run('B', 'get')
      assert.equal(s.k.lastValue, '1,2,')
    }
  },

  'a slow replica outvotes a row that has vanished on the proposer': {
    async play(s) {
      await writeWithoutC(s)
      s.revertRow('A')
      s.host('B').disk.readStallMs = 700
      await s.run('A', 'append')
    }
  },

  'a slow replica outvotes a row that has reverted within its term': {
    async play(s) {
      await s.run('A', 'put')
      const earlier = rowOn(s, 'A')
      await writeWithoutC(s)
      s.revertRow('A', earlier)
      s.host('B').disk.readStallMs = 700
      await s.run('A', 'get')
    }
  },

  'a replica that does not vote yet outvotes a vanished row': {
    async play(s) {
      await writeWithoutC(s)
      await s.restart('B')
      await s.wait(1000)
      assert.equal(s.votes('B'), false)
      s.revertRow('A')
      await s.run('A', 'append')
    }
  },

  'a row vanishes between the read and the write': {
    async play(s) {
      await s.run('A', 'put')
      s.forget('A')
      s.hold((_from, _to, kind) => kind === 'readAccepted')
      const answer = s.k.run(s.node('A'), { kind: 'append', timeoutMs: 5000 })
      await s.wait(100)
      s.revertRow('A')
      s.release()
      assert.equal(await s.cluster.sim.settle(answer), null)
    }
  },

  'a read restores the majority of a version': {
    async play(s) {
      await writeWithoutC(s)
      s.revertRow('B')
      s.forget('A')
      await s.run('A', 'get')
      s.only('BC')
      await s.run('C', 'get')
    }
  },

  'a row that reverts after a collection stays deleted': {
    async play(s) {
      const row = await collectValue(s)
      for (const name of 'BA') {
        s.revertRow(name, row)
        s.only('AB')
        await s.attempt('A', 'get')
        s.connect('ABC')
        await s.run('A', 'get')
        await s.cluster.sim.settle(s.node(name).keeper.verify(s.k.partition))
        await s.repair('ABC')
        await s.run('A', 'get')
        assert.ok(![...'ABC'].some(s.versionOn), 'no replica has the value')
      }
    }
  },

  'a reverted ballot row repeats no revision': {
    async play(s) {
      await s.run('A', 'put')
      const { disk } = s.host('B')
      const old = disk.copy()
      s.only('BC')
      await s.run('B', 'append')
      s.host('B').crash()
      for (const id of disk.rowsOf(ballotRows.from.toString('latin1')))
        disk.corrupt(id, 'old', old.get(id))
      await s.restart('B')
      await s.catchUp('ABC', 'prepare')
      s.only('AB')
      await s.run('B', 'append')
    }
  },

  'all replicas restart, one of them from a snapshot of its last run': {
    async play(s) {
      await s.run('A', 'put')
      const snapshot = s.host('A').disk.copy()
      await writeWithoutC(s)
      await s.cluster.kill(...[...'ABC'].map(s.id))
      s.host('A').rollBackDisk(snapshot)
      await s.cluster.startNodes(...[...'ABC'].map(s.id))
      // The sessions take longer than the wait of rule 11.
      await s.catchUp('ABC', 'reconcile')
      s.only('AC')
      await s.attempt('A', 'get')
      await s.untilSettled()
      s.only('AC')
      await s.run('A', 'append')
    }
  },

  'a replica with a stalled disk delays commands for one second': {
    async play(s) {
      await s.run('A', 'put')
      s.host('C').disk.readStallMs = 60_000
      await s.run('A', 'append')
      for (let i = 0; i < 30; i++) {
        const answer = s.k.run(s.node('A'), { kind: 'append', timeoutMs: 200 })
        assert.equal(await s.cluster.sim.settle(answer), null, 'the append is prompt')
        await s.wait(300)
      }
    }
  },

  'a row whose generation has a flipped bit is deleted': {
    async play(s) {
      await s.run('A', 'put')
      const { id, bucket, row } = s.k.key
      const flipped = Buffer.from(row)
      flipped[row.indexOf(bucket) + 1] = 0x21
      const image = new Map(s.host('B').disk.copy())
      image.set(flipped.toString('latin1'), image.get(id) ?? assert.fail())
      image.delete(id)
      await s.restart('B', image)
      await s.cluster.sim.settle(s.node('B').keeper.verify(s.k.partition))
      await s.repair('ABC')
      assert.equal(s.host('B').disk.peek(flipped.toString('latin1')), undefined)
      assert.ok(s.versionOn('B'), 'B has the key again')
    }
  }
} satisfies Record<string, Script>
