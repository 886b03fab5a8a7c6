import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rm, truncate } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { freePorts } from '../../support/free-ports.ts'
import { get, put } from '../../support/kv-client.ts'
import { ServerProcess } from '../../support/server-process.ts'

/** Returns a node that has stored five keys and has stopped cleanly, and the file of its cached keys. */
async function stoppedNode(t: TestContext) {
  const data = await mkdtemp(join(tmpdir(), 'anneal-cache-'))
  const [http = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const set = ['replication.n=1']
  const node = new ServerProcess({ id: 'n1', data, http, peer, seeds: [], set })
  t.after(async () => {
    await node.end('SIGKILL')
    await rm(data, { recursive: true, force: true })
  })
  await node.start()
  for (let i = 0; i < 5; i++) assert.equal((await put(node.url, `/kv/b/${i}`, 'x')).status, 204)
  assert.equal(await node.end('SIGTERM'), 0)
  return { node, file: join(data, 'cached-keys') }
}

test('a node warms up its cache after a clean stop, and deletes the list of keys', async (t) => {
  const { node, file } = await stoppedNode(t)
  await node.start()
  assert.equal((await node.logged(/warmed up the row cache/))['keys'], 5)
  await node.until('has deleted the list', () => !existsSync(file))
})

test('a node serves and stops although it can neither read nor write the list', async (t) => {
  const { node, file } = await stoppedNode(t)
  await truncate(file, 20)
  await node.start()
  await node.logged(/cannot warm up the row cache/)
  assert.equal((await get(node.url, '/kv/b/0')).status, 200)
  await mkdir(file)
  assert.equal(await node.end('SIGTERM'), 0)
})
