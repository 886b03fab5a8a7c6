import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { followFlags, setFlag } from '../../examples/feature-flags.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { runAnneal } from '../processes/harness/run-anneal.ts'

test('an application goes on after `anneal recover`, and after a restore into a new cluster', async (t) => {
  const cluster = await ClusterProcess.start({ partitions: 8 })
  const end = new AbortController()
  t.after(() => {
    end.abort()
    return cluster.stop()
  })
  const first = cluster.node(1)
  const client = new AnnealClient({ nodes: cluster.urls })
  const run = (...args: string[]) => runAnneal([...args, '--node', first.url])
  const wipe = async (nodes: typeof cluster.nodes) => {
    await Promise.all(nodes.map((node) => node.end('SIGKILL')))
    for (const node of nodes) {
      await rm(node.settings.data, { recursive: true })
      node.spawn()
    }
  }
  const flags = followFlags(client, end.signal)
  const untilFlagsAre = async (names: string) => {
    while ([...((await flags.next()).value?.keys() ?? [])].sort().join() !== names);
  }
  const target = join(cluster.directory, 'backups')
  await client.setBucket('locks', { type: 'consistent' })
  await setFlag(client, 'kept', true)
  const { etag } = await client.put('locks', 'cached', 'first')
  await client.put('locks', 'cached', 'second')
  assert.equal((await run('backup', 'create', target)).exitCode, 0)
  await untilFlagsAre('kept')

  await wipe(cluster.others(first))
  await first.until('knows of the loss', async () => {
    const { lost } = await new AnnealClient({ nodes: [first.url] }).planRecovery()
    return lost.length === 2
  })
  assert.match(String((await run('status')).stdout), /anneal\s+recover/)
  const unconfirmed = await run('recover')
  assert.equal(unconfirmed.exitCode, 2)
  assert.match(String(unconfirmed.stderr), /only n2 and n3 may be lost.*--yes/s)
  assert.equal((await run('recover', '--yes')).exitCode, 0)
  await cluster.settled()
  await setFlag(client, 'lost', true)
  await untilFlagsAre('kept,lost')
  const before = await client.lock('locks', 'l', { ttlSeconds: 600 })

  await wipe(cluster.nodes)
  await cluster.settled()
  assert.equal((await run('backup', 'restore', target)).exitCode, 0)
  await untilFlagsAre('kept')
  const after = await client.lock('locks', 'l', { ttlSeconds: 600 })
  assert.ok(before && after && after.token > before.token)
  assert.equal(await before.renew(), false)
  assert.ok(await client.waitForChange('locks', 'cached', etag, { seconds: 30 }))
  await assert.rejects(client.put('locks', 'cached', 'third', { ifMatch: etag }), {
    code: 'precondition_failed'
  })
})
