import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { deadAddress, sendJson, sendProblem, sendValue, startFakeNode } from '../fake-node.ts'
import { run } from '../fake-terminal.ts'

/** Three nodes. A test changes `states` to kill one, or to put another cluster at its address. */
async function startNodes(t: TestContext, advertise = (url: string) => new URL(url).host) {
  const states: ('up' | 'dead' | 'foreign' | 'diesOnWrite')[] = ['up', 'up', 'up']
  const urls: string[] = []
  const nodes = []
  for (const index of states.keys()) {
    const id = `n${index + 1}`
    const node = await startFakeNode(t, ({ method, url, headers }, response) => {
      const state = states[index]
      if (state === 'dead' || (state === 'diesOnWrite' && method === 'PUT'))
        return response.destroy()
      if (method === 'PUT' && !headers['prefer']?.includes('first-attempt'))
        return sendProblem(response, 400, 'idempotency_unsupported')
      const cluster = state === 'foreign' ? 'other' : 'ours'
      response
        .setHeader('x-coordinator', id)
        .setHeader('x-cluster-id', cluster)
        .setHeader('x-ring-epoch', 'e')
      if (url === '/admin/hints') return sendJson(response, 200, [])
      if (url === '/admin/repair/pause')
        return sendJson(response, 200, { state: 'paused', reason: null })
      if (!url.startsWith('/admin/status')) return sendValue(response, id, 'c')
      const members = urls.map((own, i) => ({
        id: `n${i + 1}`,
        http: advertise(own),
        state: 'normal',
        up: true
      }))
      sendJson(response, 200, { node: { id }, cluster: { id: cluster, members } })
    })
    urls.push(node.url)
    nodes.push(node)
  }
  const HOME = mkdtempSync(join(tmpdir(), 'anneal-home-'))
  t.after(() => rmSync(HOME, { recursive: true }))
  return {
    states,
    urls,
    nodes,
    env: { HOME, ANNEAL_NODE: urls[0] ?? '', ANNEAL_TOKEN: 'id.secret' }
  }
}

const get = ['get', 'b', 'k']

test('a command turns to a member that an earlier command has learned, and says so', async (t) => {
  const { states, urls, env } = await startNodes(t)
  assert.deepEqual(await run(get, { env }), { exitCode: 0, stdout: 'n1', stderr: '' })
  states[0] = 'dead'
  const stderr = `anneal: ${urls[0]} does not answer; using n2 at ${urls[1]}\n`
  assert.deepEqual(await run(get, { env }), { exitCode: 0, stdout: 'n2', stderr })
})

test('--node and a command for one node never turn to a learned member', async (t) => {
  const { states, env } = await startNodes(t)
  await run(get, { env })
  states[0] = 'dead'
  assert.equal((await run([...get, '--node', env.ANNEAL_NODE], { env })).exitCode, 1)
  assert.equal((await run(['repair', 'pause'], { env })).exitCode, 1)
})

test('another cluster at a learned or advertised address gets no token and no request', async (t) => {
  const { states, nodes, env } = await startNodes(t)
  await run(get, { env })
  states[1] = 'foreign'
  assert.match((await run(['hints'], { env })).stdout, /n2 is up, but was not asked/)
  states[0] = 'dead'
  assert.equal((await run(get, { env })).stdout, 'n3')
  const seen = nodes[1]?.requests.map(({ url, headers }) => `${url} ${headers.authorization}`)
  assert.deepEqual([...new Set(seen)], ['/livez undefined'])
})

test('a write that may have been applied goes to another node only with its idempotency key', async (t) => {
  const { states, nodes, urls, env } = await startNodes(t)
  states[0] = 'diesOnWrite'
  for (const ANNEAL_NODE of [env.ANNEAL_NODE, urls.join()]) {
    const { exitCode, stderr } = await run(['put', 'b', 'k', 'v'], { env: { ...env, ANNEAL_NODE } })
    assert.equal(exitCode, 1)
    assert.match(stderr, /may have been applied/)
  }
  const keys = nodes.map(({ requests }) =>
    requests
      .filter(({ method }) => method === 'PUT')
      .map(({ headers }) => headers['idempotency-key'])
  )
  assert.equal(new Set(keys[0]).size, 2)
  assert.deepEqual(keys, [keys[0], keys[0], []])
})

test('members that are up but out of reach are no problem of the cluster', async (t) => {
  const { urls, env } = await startNodes(t, () => deadAddress)
  const partial = await run(['hints'], { env })
  assert.equal(partial.exitCode, 0)
  assert.match(partial.stdout, /^none on n1\nn2 is up, but was not asked: .* ANNEAL_NODE\nn3 is up/)
  const whole = await run(['hints'], { env: { ...env, ANNEAL_NODE: urls.join() } })
  assert.deepEqual(
    [whole.exitCode, whole.stdout],
    [0, 'no hints: no node keeps writes for another\n']
  )
})

test('a damaged or unwritable cache does no harm', async (t) => {
  const { env } = await startNodes(t)
  await run(get, { env })
  const folder = join(env.HOME, '.cache/anneal/members')
  const file = join(folder, readdirSync(folder)[0] ?? '')
  for (const text of [
    '',
    'null',
    '{"clusterIds":"x","members":[]}',
    '{"clusterIds":[],"members":[1]}'
  ]) {
    writeFileSync(file, text)
    assert.equal((await run(get, { env })).stdout, 'n1')
  }
  assert.equal((await run(get, { env: { ...env, HOME: file } })).stdout, 'n1')
})
