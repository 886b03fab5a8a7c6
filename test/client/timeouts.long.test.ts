import assert from 'node:assert/strict'
import type { ServerResponse } from 'node:http'
import { test } from 'node:test'
import { AnnealClient } from '../../client/client.ts'
import { deadAddress, sendProblem, sendValue, startFakeNode } from '../cli/fake-node.ts'
import { failureOf } from './client-failure.ts'

test('the client waits long enough for a node to report its own timeout', async (t) => {
  // The default time that a node waits for its replicas.
  const answer = (response: ServerResponse) => sendProblem(response, 504, 'timeout')
  const slow = await startFakeNode(t, ({ url }, response) =>
    url === '/livez' ? response.end() : setTimeout(answer, 5100, response)
  )
  const client = new AnnealClient({ nodes: [slow.url, `http://${deadAddress}`] })
  assert.equal((await failureOf(client.get('b', 'k'))).code, 'timeout')
})

test('one timeout covers a read across all nodes', async (t) => {
  const silent = await Promise.all([1, 2, 3].map(() => startFakeNode(t, () => {})))
  const good = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c'))
  const urls = silent.map(({ url }) => url)
  const startedMs = performance.now()
  await failureOf(new AnnealClient({ nodes: urls, timeoutMs: 2000 }).get('b', 'k'))
  const tookMs = performance.now() - startedMs
  assert.ok(tookMs >= 1900 && tookMs < 5900, `${tookMs} ms`)
  const client = new AnnealClient({ nodes: [silent[0]?.url ?? '', good.url], timeoutMs: 4000 })
  assert.equal((await client.get('b', 'k')).kind, 'value')
})

test('the default time limit grows with a value that is sent or received', async (t) => {
  const value = 'x'.repeat(100_000)
  const slow = await startFakeNode(t, ({ method }, response) => {
    const headers = { 'causal-context': 'c', 'content-length': value.length }
    if (method === 'GET') response.writeHead(200, headers).flushHeaders()
    const end = () => (method === 'GET' ? response : response.writeHead(200, headers)).end(value)
    setTimeout(end, 11_000)
  })
  const client = new AnnealClient({ nodes: [slow.url], ringAware: false, autoBatch: false })
  const chosen = new AnnealClient({ nodes: [slow.url], ringAware: false, timeoutMs: 500 })
  const [, read, small, limited] = await Promise.all([
    client.put('b', 'k', value),
    client.get('b', 'k'),
    failureOf(client.put('b', 'k', 'v')),
    failureOf(chosen.put('b', 'k', value))
  ])
  assert.equal(read.kind === 'value' && read.text(), value)
  assert.match(small.message, /time limit of 10000 ms.*timeoutMs/)
  assert.match(limited.message, /time limit of 500 ms/)
  assert.ok(limited.mayBeApplied)
})
