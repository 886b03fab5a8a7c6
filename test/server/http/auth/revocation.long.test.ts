import assert from 'node:assert/strict'
import { cp, rename, rm } from 'node:fs/promises'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../../processes/harness/cluster-process.ts'
import { rootToken } from '../../../processes/harness/root-token.ts'
import type { ServerProcess } from '../../../processes/harness/server-process.ts'
import { jsonOf } from '../../../support/http-request.ts'
import { ask, createToken, statusWith } from './secured-cluster.ts'

let cluster: ClusterProcess
let n1: ServerProcess
let n2: ServerProcess
let n3: ServerProcess

before(async () => {
  cluster = await ClusterProcess.start({ needsTokens: true })
  ;[n1, n2, n3] = [cluster.node(1), cluster.node(2), cluster.node(3)]
  await ask(n1, rootToken, 'PUT /kv/b/k?w=3', 'the cluster has data')
})
after(() => cluster?.stop())

const statusesWith = (token: string) => Promise.all(cluster.nodes.map((n) => statusWith(n, token)))

test('a creation and a revocation apply on every node when they return', async () => {
  for (const node of cluster.nodes) {
    const token = await createToken(node, 'reused')
    assert.deepEqual(await statusesWith(token), [200, 200, 200])
    const again = await ask(n2, rootToken, 'POST /admin/tokens', { name: 'reused' })
    assert.equal(jsonOf(again)['code'], 'token_exists')
    assert.equal((await ask(n3, rootToken, 'DELETE /admin/tokens/reused')).status, 200)
    assert.deepEqual(await statusesWith(token), [401, 401, 401])
  }
  assert.equal((await ask(n1, rootToken, 'DELETE /admin/tokens/reused')).status, 200)
  assert.equal((await ask(n1, rootToken, 'DELETE /admin/tokens/unknown')).status, 404)
})

test('a node with an old disk never accepts a revoked token, even while it is alone', async () => {
  const [stolen, kept] = [await createToken(n1, 'stolen'), await createToken(n1, 'kept')]
  const { data } = n3.settings
  await n3.end('SIGKILL')
  await cp(data, `${data}-old`, { recursive: true })
  const revoked = await ask(n1, rootToken, 'DELETE /admin/tokens/stolen')
  assert.deepEqual(jsonOf(revoked)['unreached'], ['n3'])
  const missed = await createToken(n2, 'missed')
  await Promise.all([n1.end('SIGKILL'), n2.end('SIGKILL')])
  await rm(data, { recursive: true })
  await rename(`${data}-old`, data)
  // A copied directory is not ready until it has the records of its peers.
  const from = n3.log.length
  n3.spawn()
  await n3.logged(/^serving$/, from)
  assert.deepEqual([await statusWith(n3, stolen), await statusWith(n3, rootToken)], [503, 200])

  n1.spawn()
  await n3.until('refuses the token', async () => {
    const status = await statusWith(n3, stolen)
    assert.notEqual(status, 200)
    return status === 401
  })
  await n2.start()
  await cluster.settled()
  assert.deepEqual(await statusesWith(stolen), [401, 401, 401])
  for (const token of [kept, missed]) assert.deepEqual(await statusesWith(token), [200, 200, 200])
})

test('a minority creates no token, but its revocation spreads', async () => {
  const token = await createToken(n1, 'leaked')
  await Promise.all([n2.end('SIGKILL'), n3.end('SIGKILL')])
  assert.equal((await ask(n1, rootToken, 'POST /admin/tokens', { name: 'late' })).status, 503)
  assert.equal((await ask(n1, rootToken, 'DELETE /admin/tokens/leaked')).status, 503)
  assert.equal(await statusWith(n1, token), 401)

  n2.spawn()
  await n2.until('refuses the token', async () => {
    const status = await statusWith(n2, token).catch(() => 0)
    assert.notEqual(status, 200)
    return status === 401
  })
  await cluster.settled()
  await createToken(n2, 'late')
})

test('a node that has left accepts only the root token, and creates no token', async (t) => {
  const four = await ClusterProcess.start({ nodes: 4, needsTokens: true })
  t.after(() => four.stop())
  const [member, leaver] = [four.node(1), four.node(2)]
  const token = await createToken(member, 'stolen', { role: 'admin' })
  await ask(member, rootToken, 'PUT /kv/b/k', 'the cluster has data')
  await ask(member, rootToken, 'POST /admin/topology/stage', { leave: ['n2'] })
  const { digest } = jsonOf(await ask(member, rootToken, 'GET /admin/topology/plan'))
  await ask(member, rootToken, 'POST /admin/topology/commit', { digest, force: true })
  await leaver.until('has left', async () => (await leaver.readiness()) === 503)
  assert.deepEqual([await statusWith(leaver, token), await leaver.readiness()], [503, 503])
  assert.equal(await statusWith(leaver, rootToken), 200)
  assert.equal((await ask(leaver, rootToken, 'POST /admin/tokens', { name: 'heir' })).status, 503)
})
