import assert from 'node:assert/strict'
import { versionsInUse } from '../checks/disk-inspection.ts'
import { CommandHistory } from './command-history.ts'
import type { Script, Stage } from './stage.ts'

const write = { value: Buffer.from('v'), contentType: 'text/plain', meta: [], w: 'all' } as const

/** Deletes and collects a plain and a consistent key, and stops A and C. Resolves with their disks from before the delete. */
async function diskCopies(s: Stage) {
  const { sim } = s.cluster
  for (const key of ['kept', 'deleted']) await sim.settle(s.node('B').data.put('plain', key, write))
  // The stage would report it if `k` ended in the quarantine.
  const consistent = new CommandHistory(sim, 'm', Number.POSITIVE_INFINITY)
  await s.run('B', 'put', consistent)
  await s.repair('ABC')
  const old = { A: s.host('A').disk.copy(), C: s.host('C').disk.copy() }
  await sim.settle(s.node('B').data.delete('plain', 'deleted', { w: 'all' }))
  await s.run('B', 'delete', consistent)
  for (let i = 0; i < 2; i++) await s.repair('ABC')
  assert.equal(s.cluster.rowsOn(s.id('B')), 1, 'the tombstones are collected')
  await s.cluster.kill(s.id('A'), s.id('C'))
  return old
}

/** A goes back, and C goes back too or is wiped. Both hear B's watermark, and then compare only with each other. */
async function fallBehind(s: Stage, diskOfC: 'old' | 'wiped'): Promise<void> {
  const old = await diskCopies(s)
  await s.restart('A', old.A)
  await s.restart('C', diskOfC === 'old' ? old.C : new Map())
  await s.wait(2000)
  await s.repair('AC')
  const { id } = s.node('A').data.checkKey('plain', 'deleted')
  for (const name of 'AC') {
    assert.ok(s.node(name).replica.standings.isBehindAnywhere, `${name} is behind`)
    assert.equal(versionsInUse(s.host(name).disk, id).length, 1, `${name} has the deleted value`)
  }
}

/** Resolves with whether the key has a value, or with null if the read fails. */
function hasValue(s: Stage, name: string, key: string, r: 1 | 2): Promise<boolean | null> {
  const read = s.node(name).data.get('plain', key, { r, sloppy: false })
  return s.cluster.sim.settle(read.then(({ state }) => state !== 'none').catch(() => null))
}

/** Lets all running nodes repair each other, and checks that these serve again. */
async function assertHealed(s: Stage, names: string): Promise<void> {
  for (let i = 0; i < 2; i++) await s.repair('ABCD')
  for (const name of names) {
    assert.ok(!s.node(name).replica.standings.isBehindAnywhere, `${name} is no longer behind`)
    assert.equal(await hasValue(s, name, 'kept', 2), true, `${name} finds the live value`)
  }
}

function outvote(diskOfC: 'old' | 'wiped'): Script {
  return {
    async play(s) {
      await fallBehind(s, diskOfC)
      await assertHealed(s, 'ABC')
      for (const name of 'ABC')
        assert.equal(s.cluster.rowsOn(s.id(name)), 1, `the keys stay deleted on ${name}`)
    }
  }
}

function loseIntact(diskOfC: 'old' | 'wiped', fate: 'wiped' | 'removed' | 'replaced'): Script {
  return {
    spares: 1,
    async play(s) {
      await fallBehind(s, diskOfC)
      await s.cluster.kill(s.id('B'))
      s.connect('ABCD')
      if (fate === 'wiped') await s.restart('B', new Map())
      else if (fate === 'removed') await s.cluster.change(s.id('A'), { remove: [s.id('B')] })
      else await s.cluster.change(s.id('A'), { replace: { [s.id('B')]: s.id('D') } })
      await assertHealed(s, 'AC')
      s.connect('ABCD')
      // Consistent keys wait for the operator, because a majority has lost data.
      await s.cluster.sim.settle(s.node('A').membership.recover({ force: true }))
      await s.untilSettled()
      await s.cluster.settled()
      await s.run('A', 'put')
    }
  }
}

/** Schedules in which B is the only replica with an intact disk. */
export const oldDiskScripts = {
  'two old disks do not outvote an intact one': outvote('old'),
  'an old and a wiped disk do not outvote an intact one': outvote('wiped'),

  'two old disks do not outvote an intact one that has crashed since': {
    async play(s) {
      // All of this may happen before the first periodic checkpoint.
      s.node('B').keeper.checkpointDue = async () => {}
      const old = await diskCopies(s)
      await s.restart('A', old.A)
      await s.restart('C', old.C)
      await s.wait(2000)
      await s.restart('B')
      await assertHealed(s, 'ABC')
      for (const name of 'ABC')
        assert.equal(s.cluster.rowsOn(s.id(name)), 1, `the keys stay deleted on ${name}`)
    }
  },

  'two old disks restore a row that the third has silently lost': {
    async play(s) {
      await fallBehind(s, 'old')
      s.host('B').disk.corrupt(s.node('B').data.checkKey('plain', 'kept').id, 'forget')
      s.only('ABC')
      await s.cluster.sim.settle(s.node('A').data.put('plain', 'kept', write))
      await assertHealed(s, 'ABC')
      const { siblings } = await s.cluster.sim.settle(s.node('B').data.get('plain', 'kept', {}))
      assert.equal(siblings.length, 2)
    }
  },

  'two old disks heal when the intact one is wiped': loseIntact('old', 'wiped'),
  'two old disks heal when the intact one is replaced': loseIntact('old', 'replaced'),
  'an old and a wiped disk heal when the intact one is removed': loseIntact('wiped', 'removed'),

  'an old disk stays behind while the intact one is only down': {
    async play(s) {
      await fallBehind(s, 'wiped')
      await s.cluster.kill(s.id('B'))
      for (let i = 0; i < 2; i++) await s.repair('AC')
      assert.equal(await hasValue(s, 'A', 'deleted', 1), null, 'the read is refused')
      await s.cluster.kill(s.id('A'), s.id('C'))
      for (const name of 'AC') await s.restart(name)
      for (let i = 0; i < 2; i++) await s.repair('AC')
      assert.equal(await hasValue(s, 'A', 'deleted', 2), null, 'also after a restart')
      await s.restart('B')
      await assertHealed(s, 'ABC')
      assert.equal(await hasValue(s, 'A', 'deleted', 1), false, 'the key stays deleted')
    }
  },

  'a coordinator with an old disk does not confirm a deleted value': {
    async play(s) {
      const old = await diskCopies(s)
      // C cannot reach B, so it does not learn that it is behind, and serves the value.
      await s.restart('A', old.A)
      s.cluster.sim.network.cut(s.id('B'), s.id('C'))
      s.host('C').disk.replace(old.C)
      await s.cluster.restart(s.id('C'))
      await s.wait(10_000)
      assert.equal(await hasValue(s, 'C', 'deleted', 1), true)
      assert.equal(await hasValue(s, 'A', 'deleted', 2), false, 'the value stays deleted')
    }
  }
} satisfies Record<string, Script>
