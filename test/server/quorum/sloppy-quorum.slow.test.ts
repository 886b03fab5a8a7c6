import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import { describe, jsonOf, send } from '../../support/http-request.ts'

const path = '/kv/outage/key'
let cluster: ClusterProcess
let away = ''
let stopLast: () => Promise<unknown>

before(async () => {
  cluster = await ClusterProcess.start({ nodes: 5, set: ['repair.enabled=false'] })
  const seen = jsonOf<{ replicas: { node: string }[] }>(
    await send(cluster.urls[0] ?? '', 'GET', '/admin/keys/outage/key')
  )
  const ids = seen.replicas.map(({ node }) => node)
  const replicas = cluster.nodes.filter(({ id }) => ids.includes(id))
  away = cluster.nodes.find(({ id }) => !ids.includes(id))?.url ?? ''
  for (const replica of replicas.slice(1)) await replica.end('SIGKILL')
  stopLast = async () => replicas[0]?.end('SIGKILL')
  await cluster.settled()
})

after(() => cluster?.stop())

test('a write stored on fallbacks is labelled as hinted and can be read', async () => {
  const written = await send(away, 'PUT', path, { body: 'x' })
  assert.equal(written.status, 204, describe(written))
  assert.match(written.headers['x-hinted'] ?? '', /^[12]$/)
  const context = written.headers['causal-context'] ?? ''
  const headers = { 'Causal-Context': context }
  const again = await send(away, 'PUT', `${path}?return=body&w=all`, { body: 'y', headers })
  assert.deepEqual([again.status, again.headers['x-hinted']], [200, '2'], describe(again))
  const read = await send(away, 'GET', `${path}?r=all`)
  assert.deepEqual([read.status, String(read.body)], [200, 'y'])
  const deleted = await send(away, 'DELETE', `${path}?w=all`)
  assert.deepEqual([deleted.status, deleted.headers['x-hinted']], [204, '2'])
})

test('a read that fallbacks helped to answer says so', async () => {
  const read = await send(away, 'GET', `${path}?r=all`)
  assert.deepEqual([read.status, read.headers['x-hinted']], [404, '2'], describe(read))
})

test('with sloppy=false only replicas count', async () => {
  const written = await send(away, 'PUT', `${path}?sloppy=false`, { body: 'x' })
  expectProblem(written, 503, 'quorum_unavailable')
  expectProblem(await send(away, 'GET', `${path}?sloppy=false`), 503, 'quorum_unavailable')
  const one = await send(away, 'PUT', `${path}?sloppy=false&w=1`, { body: 'x' })
  assert.deepEqual([one.status, one.headers['x-hinted']], [204, undefined], describe(one))
})

test('a write that no replica could take says that it was not stored', async () => {
  await stopLast()
  await cluster.settled()
  const written = await send(away, 'PUT', `${path}?sloppy=false&w=1`, { body: 'x' })
  expectProblem(written, 503, 'quorum_unavailable')
  assert.equal(jsonOf<{ stored?: boolean }>(written).stored, false, written.text)
})
