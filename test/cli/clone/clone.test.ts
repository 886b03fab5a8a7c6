import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startFakeNode } from '../fake-node.ts'
import { run } from '../fake-terminal.ts'

test('settings with TLS refuse every plain URL before the first request', async (t) => {
  const { url, requests } = await startFakeNode(t, (_request, response) => response.end())
  const tls = ['--set', 'http.tls.cert=node.crt', '--set', 'http.tls.key=node.key']
  for (const from of [url, `https://127.0.0.1:1,${url}`]) {
    const { exitCode, stderr } = await run(['clone', '--from', from, '--id', 'n3', ...tls])
    assert.match(stderr, /Give --from only URLs that begin with https:/)
    assert.equal(exitCode, 2)
  }
  assert.deepEqual(requests, [])
})
