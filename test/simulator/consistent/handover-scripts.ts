import assert from 'node:assert/strict'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { storedBucket } from '../../../storage/rows/stored-bucket.ts'
import { loaded } from '../../storage/open-store.ts'
import { versionsInUse } from '../checks/disk-inspection.ts'
import type { Script, Stage } from './stage.ts'

/** Writes through the first of these nodes, without a context. The other nodes miss the write. */
async function write(s: Stage, names: string, bucket: string, key: string): Promise<void> {
  s.only(names)
  const value = Buffer.from(names)
  const request = { contentType: 'text/plain', meta: [], value, w: names.length, sloppy: false }
  await s.cluster.sim.settle(s.node(names.charAt(0)).data.put(bucket, key, request))
  await s.wait(100)
}

/** Schedules for the handover (docs/internals/membership.md#handover). */
export const handoverScripts = {
  'a handover sends exactly the rows that a majority lacks': {
    settings: ['hints.enabled=false', 'readRepair.mode=off'],
    spares: 1,
    async play(s) {
      const { cluster } = s
      await cluster.sim.settle(changeBucket(s.node('A'), 'latest', { type: 'lww' }))
      await write(s, 'ABC', 'both', 'sibling')
      for (const key of ['later', 'earlier']) await write(s, 'ABC', 'latest', key)
      await write(s, 'A', 'both', 'sibling')
      for (const key of ['later', 'earlier']) await write(s, 'A', 'latest', key)
      await write(s, 'BC', 'latest', 'earlier')
      await write(s, 'A', 'both', 'on one replica')
      const lww = storedBucket('latest', { number: 1, type: 'lww' })
      const lacked = [
        keyOf(Buffer.from('both'), Buffer.from('on one replica')),
        keyOf(Buffer.from('both'), Buffer.from('sibling')),
        keyOf(lww, Buffer.from('later'))
      ] as const
      const versionsOn = (name: string, id: string) => versionsInUse(s.host(name).disk, id)
      const dotsOn = (name: string) =>
        lacked.map(({ id }) => versionsOn(name, id).map(({ dot }) => dot))
      const lastCopies = dotsOn('A')
      const [single] = lacked
      const next = { versions: versionsOn('A', single.id), localActor: null }

      await cluster.kill(s.id('A'))
      s.connect('BCD')
      await cluster.change(s.id('B'), { leave: [s.id('A')], join: [s.id('D')] })
      await s.repair('BCD')
      await cluster.untilPhase('handover')
      // B alone gets one of the rows, as from a late hint.
      const { store } = s.node('B')
      const put = () => store.mutate(single, () => ({ next, result: null })).durable
      await cluster.sim.settle(loaded(store, single, put))

      await cluster.restart(s.id('A'))
      const { repair, handoff } = s.node('A')
      await s.repair('ABCD', 'reconcile')
      assert.ok(repair.handover.isFinished, 'A has handed over')
      for (const name of 'BCD') assert.deepEqual(dotsOn(name), lastCopies, `${name} has the rows`)
      assert.equal(handoff.store.counters.stored, lacked.length, 'A has sent no superseded row')
    }
  }
} satisfies Record<string, Script>
