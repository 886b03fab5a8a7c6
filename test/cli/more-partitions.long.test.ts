import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { run } from './fake-terminal.ts'

test('a backup moves every type of bucket into a cluster with more partitions', async (t) => {
  const start = async (partitions: number) => {
    const cluster = await ClusterProcess.start({ nodes: 1, partitions, set: ['replication.n=1'] })
    t.after(() => cluster.stop())
    const { url } = cluster.node(1)
    return { cluster, url, client: new AnnealClient({ nodes: [url], timeoutMs: 60_000 }) }
  }
  const [old, next] = await Promise.all([start(8), start(1024)])
  const types = ['siblings', 'lww', 'consistent', 'crdt'] as const
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
  for (const type of types) {
    await old.client.setBucket(type, { type })
    const write = (key: string) =>
      type === 'crdt'
        ? old.client.patch(type, key, [{ op: 'increment', path: `/${key}` }])
        : old.client.put(type, key, key)
    await Promise.all(keys.map(write))
  }
  const target = join(old.cluster.directory, 'move')
  for (const [command, { url }] of [
    ['create', old],
    ['restore', next]
  ] as const) {
    const { exitCode, stderr } = await run(['backup', command, target, '--node', url])
    assert.equal(exitCode, 0, stderr)
  }
  for (const type of types) {
    assert.equal((await next.client.bucket(type)).type, type)
    for (const key of keys) {
      const { stdout } = await run(['get', type, key, '--node', next.url])
      assert.match(stdout, new RegExp(`\\b${key}\\b`))
    }
  }
})
