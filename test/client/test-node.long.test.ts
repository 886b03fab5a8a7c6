import assert from 'node:assert/strict'
import { execFile, spawn, spawnSync } from 'node:child_process'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { after, test } from 'node:test'
import { promisify } from 'node:util'
import { createClient } from '@redis/client'
import { waitFor } from '../../cli/common/wait-for.ts'
import { startTestCluster, startTestNode } from '../../client/testing.ts'

const root = join(import.meta.dirname, '../..')
const command = [process.execPath, join(root, 'bin/anneal.js')]
const python = join(root, 'node_modules/.cache/python-client/bin/python')
const noPytest =
  spawnSync(python, ['-c', 'import pytest']).status !== 0 &&
  'NOT TRIED: run test/client/python/check.sh'
const folder = await mkdtemp(join(tmpdir(), 'anneal-test-nodes-'))
// A test node ignores the settings in the environment of the tests.
Object.assign(process.env, { TMPDIR: folder, ANNEAL_REPLICATION__W: '3' })
after(() => rm(folder, { recursive: true }))

const leftOver = async () => (await readdir(folder)).filter((name) => name.startsWith('anneal'))

test('two nodes serve at once, apart, and leave nothing behind', async () => {
  const [plain, full] = await Promise.all([
    startTestNode({ command }),
    startTestNode({ command, redis: true, settings: { 'log.level': 'info' } })
  ])
  await plain.client.put('b', 'k', 'v')
  assert.equal((await full.client.get('b', 'k')).kind, 'missing')
  assert.equal(plain.redisUrl, null)
  const redis = await createClient({ url: full.redisUrl ?? '' }).connect()
  assert.equal(await redis.incr('n'), 1)
  redis.destroy()
  assert.equal((await leftOver()).length, 2)
  await Promise.all([plain.stop(), plain.stop(), full[Symbol.asyncDispose]()])
  assert.deepEqual(await leftOver(), [])
  await assert.rejects(fetch(plain.url))
})

test('a node does not listen for an earlier cluster before it serves', async () => {
  await using node = await startTestNode({ command })
  const config = await (await fetch(`${node.url}/admin/config`)).text()
  assert.match(config, /"cluster\.foundingDelayMs","value":0,/)
})

test('a node that cannot start says why', async () => {
  await assert.rejects(startTestNode({ command, settings: { colour: 1 } }), /colour/)
  const waiting = { command, settings: { 'cluster.expectedNodes': 3 } }
  await assert.rejects(startTestNode(waiting), /runs alone/)
  const old = `data:text/javascript,Object.defineProperty(process.versions,'node',{value:'20.0.0'})`
  const onOldNode = [process.execPath, '--import', old, join(root, 'bin/anneal.js')]
  await assert.rejects(startTestNode({ command: onOldNode }), /is needed.*; run the tests with/)
  await assert.rejects(startTestNode({ command: ['no-such-program'] }), /install the package/)
  assert.deepEqual(await leftOver(), [])
})

test('a node cleans up after its test process, whether that is killed or forgets it', async () => {
  const start = `const { startTestNode } = await import('${root}/client/testing.ts')
    console.log((await startTestNode({ command: ${JSON.stringify(command)} })).url)`
  for (const isKilled of [true, false]) {
    const source = isKilled ? `${start}; process.kill(-process.pid, 'SIGKILL')` : start
    const child = spawn(process.execPath, ['--input-type=module', '-e', source], { detached: true })
    const url = await text(child.stdout)
    assert.match(url, /^http:/)
    await waitFor('the data to go', null, async () => (await leftOver()).length === 0)
    await assert.rejects(fetch(url))
  }
})

test('a cluster says why it cannot start, and cleans up after a test process that is killed', async () => {
  await assert.rejects(startTestCluster({ command, settings: { colour: 1 } }), /colour/)
  assert.deepEqual(await leftOver(), [])
  const source = `const { startTestCluster } = await import('${root}/client/testing.ts')
    console.log((await startTestCluster({ command: ${JSON.stringify(command)} })).urls.n2)
    process.kill(-process.pid, 'SIGKILL')`
  const child = spawn(process.execPath, ['--input-type=module', '-e', source], { detached: true })
  const url = await text(child.stdout)
  assert.match(url, /^http:/)
  await waitFor('the data to go', null, async () => (await leftOver()).length === 0)
  await assert.rejects(fetch(url))
})

test('pytest has the fixtures anneal_node and anneal_cluster', { skip: noPytest }, async () => {
  const file = join(root, 'test/client/python/fixture.py')
  const env = { ...process.env, COMMAND: JSON.stringify(command), PYTHONDONTWRITEBYTECODE: '1' }
  const args = ['-m', 'pytest', '--strict-markers', '-p', 'no:cacheprovider', file]
  assert.match((await promisify(execFile)(python, args, { env })).stdout, /3 passed/)
  assert.deepEqual(await leftOver(), [])
})
