import assert from 'node:assert/strict'
import { clonedDisk } from '../faults/cloned-disk.ts'
import type { DiskImage } from '../world/sim-disk.ts'
import type { Script, Stage } from './stage.ts'

/** Only sessions move rows. */
const settings = ['hints.enabled=false', 'readRepair.mode=off']

/** Resolves with a clone of A for the receiver, or with the refusal. */
function tryClone(s: Stage, receiver: string): Promise<DiskImage | string> {
  return clonedDisk(s.host('A'), s.id(receiver))
}

async function clone(s: Stage, receiver: string): Promise<DiskImage> {
  const disk = await tryClone(s, receiver)
  assert.ok(typeof disk !== 'string', `${disk}`)
  return disk
}

/** Writes a plain key through the first of these nodes. The other nodes miss the write. */
async function put(s: Stage, names: string, key: string): Promise<void> {
  s.only(names)
  const request = { value: Buffer.from('v'), contentType: 'text/plain', meta: [], sloppy: false }
  const { data } = s.node(names.charAt(0))
  await s.cluster.sim.settle(data.put('plain', key, { ...request, w: names.length }))
}

/** Reads a plain key from a quorum, and resolves with whether it has a value, or with null if the read fails. */
function hasValue(s: Stage, name: string, key: string): Promise<boolean | null> {
  const read = s.node(name).data.get('plain', key, { r: 'quorum', sloppy: false })
  return s.cluster.sim.settle(read.then(({ state }) => state !== 'none').catch(() => null))
}

/** Schedules in which a node starts on the rows of its twin A. */
export const cloneScripts = {
  'a clone does not vote with the ballots of its source': {
    async play(s) {
      await s.run('A', 'put')
      s.only('BC')
      await s.run('B', 'append')
      await s.cluster.kill(s.id('B'), s.id('C'))
      await s.restart('C', await clone(s, 'C'))
      await s.catchUp('AC')
      await s.attempt('A', 'get')
      await s.restart('B')
      await s.untilSettled()
      await s.run('C', 'get')
    }
  },

  'a clone does not serve with the proofs of its source': {
    settings,
    async play(s) {
      await put(s, 'ABC', 'proven')
      await s.repair('ABC')
      await put(s, 'BC', 'missed')
      await s.cluster.kill(s.id('B'), s.id('C'))
      s.only('ABC')
      await s.restart('C', await clone(s, 'C'))
      await s.wait(2000)
      assert.notEqual(await hasValue(s, 'C', 'missed'), false, 'a quorum has not lost the write')
      await s.restart('B')
      await s.repair('ABC')
      assert.equal(await hasValue(s, 'C', 'missed'), true)
    }
  },

  'an old disk is not cloned': {
    settings,
    async play(s) {
      await put(s, 'ABC', 'deleted')
      await s.repair('ABC')
      const old = s.host('A').disk.copy()
      await s.cluster.sim.settle(s.node('A').data.delete('plain', 'deleted', { w: 'all' }))
      await s.repair('ABC')
      assert.deepEqual(s.host('B').disk.rowsWritten('o'), [], 'the tombstone is collected')
      await s.cluster.kill(s.id('B'), s.id('C'))
      await s.restart('A', old)

      // The operator tries while B is down, and when A has heard B. After two refusals, C starts empty.
      assert.match(`${await tryClone(s, 'C')}`, /has not heard from/)
      await s.restart('B')
      await s.wait(2000)
      assert.match(`${await tryClone(s, 'C')}`, /is still catching up/)
      await s.restart('C', new Map())
      await s.repair('ABC')
      assert.equal(await hasValue(s, 'B', 'deleted'), false, 'the deleted value does not return')
    }
  },

  'a replacement is cloned from a twin that has restarted since the loss': {
    settings,
    spares: 1,
    async play(s) {
      for (const key of ['kept', 'deleted']) await put(s, 'ABC', key)
      await s.run('A', 'put')
      await s.repair('ABC')
      await s.cluster.kill(s.id('C'), s.id('D'))
      assert.match(`${await tryClone(s, 'D')}`, /is no twin of/)
      s.connect('ABD')
      await s.cluster.change(s.id('A'), { replace: { [s.id('C')]: s.id('D') } })
      await s.restart('A')
      await s.catchUp('AB')
      const disk = await clone(s, 'D')

      await s.cluster.sim.settle(s.node('A').data.delete('plain', 'deleted', {}))
      await s.run('A', 'append')
      await s.repair('AB')
      s.connect('ABD')
      await s.restart('D', disk)
      await s.repair('ABD')
      s.connect('ABD')
      await s.cluster.settled()
      await s.cluster.kill(s.id('A'))
      await s.catchUp('BD')
      assert.equal(await hasValue(s, 'D', 'kept'), true)
      assert.equal(await hasValue(s, 'D', 'deleted'), false)
      await s.run('D', 'get')
    }
  }
} satisfies Record<string, Script>
