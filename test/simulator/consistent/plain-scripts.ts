import assert from 'node:assert/strict'
import { changeThatNeverEnds } from '../checks/change-ends.ts'
import { versionsInUse } from '../checks/disk-inspection.ts'
import type { Script } from './stage.ts'

const write = { value: Buffer.from('v'), contentType: 'text/plain', meta: [], w: 'all' } as const

function joinDespite(obstacle: 'full disks' | 'hot keys'): Script {
  return {
    spares: 1,
    async play(stage) {
      stage.connect('ABCD')
      assert.equal((await changeThatNeverEnds(stage.cluster.sim, obstacle))?.detail, undefined)
      assert.equal(stage.node('A').cluster.ring.memberIds.length, 4)
    }
  }
}

/** Exact schedules for the keys of a `siblings` bucket. */
export const plainScripts = {
  'a node joins while the disks are nearly full': joinDespite('full disks'),
  'a node joins while a client keeps overwriting keys': joinDespite('hot keys'),
  'a replica that has lost a proven sibling gets it back with the next one': {
    async play(stage) {
      const { data } = stage.node('A')
      const { disk } = stage.host('B')
      const { id } = data.checkKey('plain', 'k')
      await stage.cluster.sim.settle(data.put('plain', 'k', write))
      await stage.repair('ABC')
      disk.corrupt(id, 'forget')
      await stage.cluster.sim.settle(data.put('plain', 'k', write))
      assert.equal(versionsInUse(disk, id).length, 2, 'the confirmed object is stored whole')
    }
  },
  'an old disk does not serve a value whose tombstone was collected': {
    async play(stage) {
      const { sim } = stage.cluster
      await sim.settle(stage.node('A').data.put('plain', 'deleted', write))
      await stage.repair('ABC')
      const old = stage.host('C').disk.copy()
      await sim.settle(stage.node('A').data.delete('plain', 'deleted', { w: 'all' }))
      await stage.repair('ABC')
      const rows = sim.nodes.flatMap(({ disk }) => disk.rowsWritten('o'))
      assert.ok(!rows.some((row) => row.endsWith('deleted')), 'the tombstone is collected')

      stage.connect('ABC', 'reconcile')
      await stage.restart('C', old)
      // The first read comes before the node has heard its peers' watermarks, and the second one after that.
      for (const waitMs of [0, 5000]) {
        await stage.wait(waitMs)
        const { state } = await sim.settle(stage.node('C').data.get('plain', 'deleted', { r: 1 }))
        assert.equal(state, 'none', 'the deleted value does not return')
      }
    }
  }
} satisfies Record<string, Script>
