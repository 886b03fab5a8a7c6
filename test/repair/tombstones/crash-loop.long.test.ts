import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { call, get, put, valuesOf } from '../../support/kv-client.ts'
import { read } from '../../support/repair-calls.ts'

// Enough to fill an archive.
const restarts = 18

test('the writes of a crash-looping process survive, and their tombstones are collected', {
  timeout: 360_000
}, async (t) => {
  const cluster = await ClusterProcess.start({
    set: ['repair.intervalMs=1000', 'tombstones.graceMs=0']
  })
  t.after(() => cluster.stop())
  const [steady, looping] = [cluster.node(1), cluster.node(3)]
  const keys = Array.from({ length: restarts }, (_, i) => `k${i}`)
  for (const key of keys) {
    assert.equal((await put(looping.url, `/kv/b/${key}`, key)).status, 204)
    await looping.end('SIGKILL')
    await looping.start()
    await cluster.settled()
  }
  for (const key of keys) {
    assert.deepEqual(valuesOf(await get(steady.url, `/kv/b/${key}?r=all`)), [key])
    assert.equal((await call(looping.url, `/kv/b/${key}?w=all`, { method: 'DELETE' })).status, 204)
  }
  const isCollected = async (key: string) => {
    const { replicas } = await read<{ replicas: { state: string }[] }>(
      steady,
      `/admin/keys/b/${key}`
    )
    return replicas.every(({ state }) => state === 'missing')
  }
  for (const key of keys)
    while (!(await isCollected(key))) await sleep(200, null, { signal: t.signal })
})
