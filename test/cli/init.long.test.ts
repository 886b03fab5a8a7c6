import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { freePorts } from '../processes/harness/free-ports.ts'
import { runAnneal } from '../processes/harness/run-anneal.ts'
import { ServerProcess } from '../processes/harness/server-process.ts'
import { put } from '../support/kv-client.ts'

test('empty nodes serve nothing until `anneal init`, which succeeds only once', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-init-'))
  const addresses = (await freePorts(4)).map((port) => `127.0.0.1:${port}`)
  const seeds = addresses.slice(2)
  const nodes = seeds.map((peer, index) => {
    const id = `n${index + 1}`
    const set = ['cluster.partitions=16', 'replication.n=2']
    const http = addresses[index] ?? ''
    return new ServerProcess({ id, data: join(directory, id), http, peer, seeds, set })
  })
  t.after(async () => {
    await Promise.all(nodes.map((node) => node.end('SIGKILL')))
    await rm(directory, { recursive: true, force: true })
  })
  for (const node of nodes) node.spawn()
  await Promise.all(nodes.map((node) => node.logged(/^peer is up$/)))
  const [first = '', second = ''] = nodes.map(({ url }) => url)
  assert.equal((await put(first, '/kv/b/k?w=1', 'x')).status, 503)
  const status = await runAnneal(['status', '--node', first])
  assert.match(status.stdout.toString(), /anneal init/)
  assert.equal(status.exitCode, 3)

  const init = await runAnneal(['init', '--json', '--node', second])
  assert.deepEqual(JSON.parse(init.stdout.toString()), { members: ['n1', 'n2'] })
  await Promise.all(nodes.map((node) => node.waitReady()))
  assert.equal((await put(second, '/kv/b/k?w=all', 'x')).status, 204)
  assert.equal((await fetch(`${first}/admin/init`, { method: 'POST' })).status, 409)
})
