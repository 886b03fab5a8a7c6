import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sendJson, startFakeNode } from './fake-node.ts'
import { run } from './fake-terminal.ts'

const carts = { bucket: 'carts', type: 'siblings', ttl: null, r: null, w: 'all' }
const sessions = { bucket: 'sess\u001b[2Jions', type: 'lww', ttl: 5400, r: 1, w: null }

test('buckets lists the buckets that have keys or properties, as text and as JSON', async (t) => {
  const listed = [
    { ...carts, keys: 1200, bytes: 0 },
    { ...sessions, keys: 0, bytes: 0 }
  ]
  const pages = [{ buckets: listed.slice(0, 1), cursor: 'c' }, { buckets: listed.slice(1) }]
  const node = await startFakeNode(t, ({ url }, response) =>
    sendJson(response, 200, pages[Number(url === '/buckets?cursor=c')] ?? {})
  )
  const env = { ANNEAL_NODE: node.url }
  const { stdout, exitCode } = await run(['buckets'], { env })
  assert.equal(exitCode, 0)
  assert.match(
    stdout,
    /^bucket +keys +size +type +values expire +r +w +quota\ncarts +1200 +0 \w+ +siblings +never +default +all +none\n/
  )
  assert.match(stdout, /ions +0 +0 \w+ +lww +after 90 min \(5,400 s\) +1 +default +none\n$/)
  assert.ok(!stdout.includes('\u001b'), 'a name cannot steer the terminal')
  const { buckets } = JSON.parse((await run(['buckets', '--json'], { env })).stdout)
  assert.deepEqual(buckets, listed)
})

test('bucket shows the properties and changes only the given ones', async (t) => {
  const node = await startFakeNode(t, ({ method, body }, response) =>
    sendJson(response, 200, method === 'PATCH' ? { ...carts, ...JSON.parse(body) } : carts)
  )
  const asked = async (...options: readonly string[]) => {
    const { stdout, exitCode } = await run(['bucket', 'carts', ...options, '--node', node.url])
    assert.equal(exitCode, 0)
    assert.match(stdout, /^bucket .*\ncarts /)
    const { method, body } = node.requests.at(-1) ?? assert.fail()
    return method === 'PATCH' ? JSON.parse(body) : method
  }
  assert.equal(await asked(), 'GET')
  assert.deepEqual(await asked('--ttl', '1h'), { ttl: 3600 })
  assert.deepEqual(await asked('--type', 'lww', '--r', '2'), {
    type: 'lww',
    r: 2
  })
  assert.deepEqual(await asked('--max-keys', '5', '--max-bytes', '1KiB'), {
    maxKeys: 5,
    maxBytes: 1024
  })
  assert.deepEqual(await asked('--max-keys', 'none'), { maxKeys: null })
  const unset = { ttl: null, r: null, w: null, maxKeys: null, maxBytes: null }
  assert.deepEqual(await asked('--reset'), unset)
  assert.deepEqual(await asked('--reset', '--w', 'one'), { ...unset, w: 'one' })
  const wrong = await run(['bucket', 'carts', '--type', 'last'])
  assert.equal(wrong.exitCode, 2)
})

test('bucket drop asks first, and needs --yes without a terminal', async (t) => {
  const node = await startFakeNode(t, (_, response) => response.writeHead(204).end())
  const drop = ['bucket', 'drop', 'carts', '--node', node.url]
  const drops = () =>
    node.requests.filter(({ method }) => method === 'DELETE').map(({ url }) => url)
  const unasked = await run(drop)
  assert.equal(unasked.exitCode, 2)
  assert.match(unasked.stderr, /was not dropped.*--yes/)
  for (const typed of ['n\n', '\n', '']) assert.equal((await run(drop, { typed })).exitCode, 1)
  assert.deepEqual(drops(), [])
  const asked = await run(drop, { typed: 'y\n' })
  assert.match(asked.stderr, /^Drop bucket carts with all its keys\?/)
  assert.equal(asked.stdout, 'dropped bucket carts\n')
  assert.equal((await run([...drop, '--yes'])).exitCode, 0)
  assert.deepEqual(drops(), ['/buckets/carts', '/buckets/carts'])
})
