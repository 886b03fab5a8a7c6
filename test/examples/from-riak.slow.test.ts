import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'

const script = join(import.meta.dirname, '../../examples/from-riak.py')
const skip = spawnSync('python3', ['--version']).status !== 0 && 'NOT TRIED: install python3'

/** Runs the script against a server that answers as Riak's documentation says. */
async function readRiak(t: TestContext, listing: string) {
  const answers: Record<string, [status: number, body: string]> = {
    '/keys?keys=stream&timeout=86400000': [200, listing],
    '/keys/a%2F%C3%A9': [200, 'one'],
    '/keys/both': [300, 'Siblings:\nx\ndeleted\ny\n'],
    '/keys/both?vtag=x': [200, 'two'],
    '/keys/both?vtag=y': [200, 'three']
  }
  const server = createServer(({ url = '' }, response) => {
    const [status, body] = answers[url] ?? [404, '']
    response.writeHead(status, { 'Content-Type': 'text/plain', 'X-Riak-Meta-by': 'ada' }).end(body)
  })
  t.after(() => server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const env = { PATH: process.env['PATH'] }
  const { stdout } = await promisify(execFile)('python3', [script, url], { env })
  return stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
}

test('the script for Riak keeps siblings, and skips deleted values', { skip }, async (t) => {
  const sibling = (text: string) => ({
    base64: btoa(text),
    contentType: 'text/plain',
    meta: { by: 'ada' }
  })
  assert.deepEqual(await readRiak(t, '{"keys":["a/é","gone"]}{"keys":["both"]}'), [
    { key: 'a/é', siblings: [sibling('one')], more: true },
    { key: 'both', siblings: [sibling('two'), sibling('three')], more: true },
    { more: false }
  ])
})

test('the script for Riak fails if the list of keys is incomplete', { skip }, async (t) => {
  await assert.rejects(readRiak(t, '{"keys":[]}{"error":"timeout"}'), {
    stderr: /all keys: timeout/
  })
  await assert.rejects(readRiak(t, '{"keys":[]}{"keys":["a'), { stderr: /was cut short/ })
})
