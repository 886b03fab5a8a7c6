import assert from 'node:assert/strict'
import type { Script } from './stage.ts'

const write = { value: Buffer.from('v'), contentType: 'text/plain', meta: [], w: 'all' } as const

/** Exact schedules for the keys of a `siblings` bucket. */
export const plainScripts = {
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

      stage.connect('ABC', 'antiEntropy')
      await stage.restart('C', old)
      const { state } = await sim.settle(stage.node('C').data.get('plain', 'deleted', { r: 1 }))
      assert.equal(state, 'none', 'the deleted value does not return')
    }
  }
} satisfies Record<string, Script>
