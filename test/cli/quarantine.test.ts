import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { deadAddress, sendJson, startFakeNode } from './fake-node.ts'
import { run } from './fake-terminal.ts'

const entry = (id: string, from: string) => ({
  ...{ id, bucket: 'b', key: `key ${id}`, node: '', from, since: '2026-01-02T03:04:05.000Z' },
  ...{ reason: 'r', etag: 'e', tombstone: false, bytes: 3, lastModified: '' }
})

/** Starts two nodes. n2 has three versions in quarantine, and n1 has a copy of the first. */
async function startNodes(
  t: TestContext,
  others: readonly string[] = [],
  /** The error with which restoring or dropping version `a` fails. */
  refusal: string | null = null
): Promise<{ url: string; asked: string[] }> {
  const kept = [[entry('a', 'n2')], [entry('a', 'n2'), entry('b', 'n2'), entry('c', 'n1')]]
  const asked: string[] = []
  const urls: string[] = []
  for (const [index, entries] of kept.entries()) {
    const node = await startFakeNode(t, (request, response) => {
      const { method, url = '' } = request
      response.setHeader('x-coordinator', `n${index + 1}`)
      if (url.startsWith('/admin/quarantine') && method === 'GET') {
        return sendJson(response, 200, entries)
      }
      if (method !== 'GET') {
        asked.push(`n${index + 1} ${method} ${url}`)
        if (refusal !== null && /\/a(\/restore)?$/.test(url)) {
          return sendJson(response, 400, {
            code: refusal,
            title: '',
            detail: 'a stays',
            status: 400
          })
        }
        return response.writeHead(204).end()
      }
      const members = [...urls, ...others].map((address, i) => ({
        ...{ id: `n${i + 1}`, http: address.replace('http://', ''), peer: 'p:1' },
        ...{ zone: '', region: '', state: 'normal', up: i < urls.length }
      }))
      sendJson(response, 200, {
        node: { id: `n${index + 1}`, version: '1', state: 'ready', uptimeSeconds: 1 },
        cluster: { name: 'c', epoch: 'e', members }
      })
    })
    urls.push(node.url)
  }
  return { url: urls[0] ?? '', asked }
}

test('each version has one line, with its source and its holders', async (t) => {
  const { url } = await startNodes(t)
  const { stdout } = await run(['quarantine', '--node', url])
  const lines = stdout.trim().split('\n')
  assert.equal(lines.length, 4, stdout)
  assert.match(lines[1] ?? '', /^a +b\/key a +n2 +n1, n2 /)
  assert.match(lines[2] ?? '', /^b +b\/key b +n2 +n2 /)
})

test('versions are dropped by id or by source node', async (t) => {
  const { url, asked } = await startNodes(t)
  const some = await run(['quarantine', 'drop', 'a', 'c', '--node', url])
  assert.deepEqual([some.exitCode, some.stdout], [0, 'dropped a\ndropped c\n'])
  const dropped = (node: string, id: string) => `${node} DELETE /admin/quarantine/${id}`
  assert.deepEqual(asked.splice(0), [dropped('n1', 'a'), dropped('n2', 'a'), dropped('n2', 'c')])
  await run(['quarantine', 'drop', '--from', 'n2', '--node', url])
  assert.deepEqual(asked.splice(0), [dropped('n1', 'a'), dropped('n2', 'a'), dropped('n2', 'b')])
  const all = await run(['quarantine', 'drop', '--all', '--json', '--node', url])
  assert.equal(JSON.parse(all.stdout).versions.length, 3)
})

test('the command warns that an unreachable member may hold more', async (t) => {
  const { url } = await startNodes(t, [deadAddress])
  const { stdout, stderr, exitCode } = await run(['quarantine', 'drop', '--all', '--node', url])
  assert.equal(stdout.match(/dropped/g)?.length, 3)
  assert.match(stderr, /n3 did not answer.* repeat this once all can be reached/)
  assert.equal(exitCode, 3)
  const restored = await run(['quarantine', 'restore', 'a', '--node', url])
  assert.match(restored.stderr, /n3 did not answer.* drop their copies of the restored versions/)
})

test('one holder restores a version and the others drop it', async (t) => {
  const { url, asked } = await startNodes(t)
  await run(['quarantine', 'restore', 'a', '--node', url])
  assert.deepEqual(asked, ['n1 POST /admin/quarantine/a/restore', 'n2 DELETE /admin/quarantine/a'])
})

for (const code of ['precondition_failed', 'bad_request', 'too_many_siblings', 'not_found']) {
  test(`one that cannot be restored keeps no others from it: ${code}`, async (t) => {
    const { url } = await startNodes(t, [], code)
    const all = await run(['quarantine', 'restore', '--all', '--node', url])
    assert.deepEqual([all.exitCode, all.stdout], [1, 'restored b\nrestored c\n'])
    assert.match(all.stderr, /a stays/)
  })
}

test('a version that was dropped concurrently is not an error', async (t) => {
  const { url, asked } = await startNodes(t, [], 'not_found')
  const all = await run(['quarantine', 'drop', '--all', '--node', url])
  assert.deepEqual([all.exitCode, all.stderr], [0, ''])
  assert.equal(asked.length, 4)
})

test('nothing changes if an id is unknown or none is given', async (t) => {
  const { url, asked } = await startNodes(t)
  assert.equal((await run(['quarantine', 'drop', 'a', 'x', '--node', url])).exitCode, 1)
  assert.equal((await run(['quarantine', 'drop', '--node', url])).exitCode, 2)
  assert.equal((await run(['quarantine', 'drop', 'a', '--all', '--node', url])).exitCode, 2)
  assert.deepEqual(asked, [])
})
