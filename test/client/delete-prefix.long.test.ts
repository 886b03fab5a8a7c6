import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { batches, consecutive } from '../../core/lists.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'

for (const type of ['siblings', 'lww', 'consistent'] as const) {
  test(`a delete of 20,000 ${type} keys ends although its node is killed, and spares a later write`, async (t) => {
    // With the harness's long timeout, a page of tombstones could outlast the client's limit.
    const cluster = await ClusterProcess.start({ set: ['http.defaultTimeoutMs=5000'] })
    t.after(() => cluster.stop())
    const client = new AnnealClient({ nodes: cluster.urls })
    await client.setBucket('b', { type })
    const keys = [...consecutive(10_000, 20_000).map((n) => `ada/${n}`), 'adam']
    for (const some of batches(keys, 100)) {
      const results = await client.batch(
        some.map((key) => ({ op: 'put', bucket: 'b', key, value: 'old' }))
      )
      assert.ok(results.every(({ status }) => status === 204))
    }

    const batch = client.batch.bind(client)
    let sent = 0
    t.mock.method(client, 'batch', async (...args: Parameters<typeof batch>) => {
      if (++sent === 1) await client.put('b', 'ada/10500', 'new')
      if (sent === 55) setTimeout(() => cluster.node(1).signal('SIGKILL'), 3)
      return batch(...args)
    })
    assert.deepEqual(await client.deletePrefix('b', 'ada/'), {
      deleted: keys.length - 2,
      spared: 1
    })
    await cluster.node(1).start()
    await cluster.ready()
    const left = await Array.fromAsync(client.items('b', { r: 'all' }))
    assert.deepEqual(
      left.map(({ key, siblings }) => `${key} ${siblings.map((one) => one.text())}`),
      ['ada/10500 new', 'adam old']
    )
  })
}
