import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nodeUrls } from '../../cli/common/command.ts'
import { sendMissing, sendProblem, sendSiblings, sendValue, startFakeNode } from './fake-node.ts'
import { run } from './fake-terminal.ts'

test('get writes the bytes of the value and nothing else', async (t) => {
  const node = await startFakeNode(t, (_, response) => sendValue(response, '\u0000\u00ff\n', 'c1'))
  const outcome = await run([
    'get',
    'b/1',
    'k k',
    '--node',
    node.url,
    '--r',
    'all',
    '--context',
    'c0'
  ])
  assert.deepEqual(outcome, { exitCode: 0, stdout: '\u0000\u00c3\u00bf\n', stderr: '' })
  assert.equal(node.requests[0]?.url, '/~/kv/b~2F1/k~20k?r=all')
  assert.equal(node.requests[0]?.headers['causal-context'], 'c0')
})

test('get adds a missing final newline only on a terminal', async (t) => {
  const node = await startFakeNode(t, (request, response) =>
    sendValue(response, request.url.endsWith('ends') ? 'x\n' : 'x', 'c')
  )
  const env = { ANNEAL_NODE: node.url }
  const get = async (key: string, isInteractive: boolean): Promise<string> =>
    (await run(['get', 'b', key], { env, isInteractive })).stdout
  assert.equal(await get('k', true), 'x\n')
  assert.equal(await get('ends', true), 'x\n')
  assert.equal(await get('k', false), 'x')
})

test('get shows a hash as a table only on a terminal', async (t) => {
  const hash = '[["name","Ada\\u001b"],["photo",{"base64":"/9g="}]]'
  const node = await startFakeNode(t, (_, response) => {
    const headers = {
      'content-type': 'application/vnd.anneal.hash+json',
      etag: '"1"',
      'last-modified': new Date(0).toUTCString(),
      'causal-context': 'c'
    }
    response.writeHead(200, headers).end(hash)
  })
  const get = async (isInteractive: boolean) =>
    (await run(['get', 'b', 'k'], { env: { ANNEAL_NODE: node.url }, isInteractive })).stdout
  assert.equal(
    await get(true),
    'a hash with 2 fields\nfield  value\nname   Ada\\u{1b}\nphoto  0xffd8\n'
  )
  assert.equal(await get(false), hash)
})

test('get --json gives one document, with the value in base64', async (t) => {
  const node = await startFakeNode(t, (_, response) => sendValue(response, 'hello', 'c1'))
  const { exitCode, stdout } = await run(['get', 'b', 'k', '--json', '--node', node.url])
  assert.equal(exitCode, 0)
  assert.deepEqual(JSON.parse(stdout), {
    bucket: 'b',
    key: 'k',
    found: true,
    value: Buffer.from('hello').toString('base64'),
    contentType: 'text/x-test',
    meta: { colour: 'blue' },
    etag: 'e1',
    lastModified: '',
    expires: null,
    context: 'c1'
  })
})

test('get distinguishes an unknown key from a deleted one', async (t) => {
  const node = await startFakeNode(t, (request, response) =>
    sendMissing(response, request.url.endsWith('gone') ? 'c9' : undefined)
  )
  const env = { ANNEAL_NODE: node.url }
  const never = await run(['get', 'b', 'k'], { env })
  assert.deepEqual([never.exitCode, never.stdout], [1, ''])
  assert.match(never.stderr, /b\/k has no value: there is no such key/)
  assert.match((await run(['get', 'b', 'gone'], { env })).stderr, /it was deleted/)
  const { exitCode, stdout } = await run(['get', 'b', 'gone', '--json'], { env })
  assert.equal(exitCode, 1)
  const expected = { bucket: 'b', key: 'gone', found: false, deleted: true, context: 'c9' }
  assert.deepEqual(JSON.parse(stdout), expected)
})

test('get lists siblings on stderr and fails; --json prints them in full', async (t) => {
  const node = await startFakeNode(t, (_, response) =>
    sendSiblings(response, ['one', 'two\u001b[2J'], 'c2')
  )
  const plain = await run(['get', 'b', 'k', '--node', node.url])
  assert.deepEqual([plain.exitCode, plain.stdout], [1, ''])
  assert.match(plain.stderr, /e0 +3 bytes .*one\n/)
  assert.match(plain.stderr, /b\/k has 2 values.*anneal put/)
  assert.ok(!plain.stderr.includes('\u001b'), 'a value cannot steer the terminal')

  const document = await run(['get', 'b', 'k', '--json', '--node', node.url])
  assert.equal(document.exitCode, 1)
  const { siblings, context } = JSON.parse(document.stdout)
  assert.equal(context, 'c2')
  assert.equal(Buffer.from(siblings[0].value, 'base64').toString(), 'one')
})

test('put reads the context first and sends it along', async (t) => {
  const node = await startFakeNode(t, (request, response) => {
    if (request.method === 'GET') sendValue(response, 'old', 'c1')
    else response.writeHead(204, { 'causal-context': 'c2', etag: '"e2"' }).end()
  })
  const outcome = await run(['put', 'b', 'k', 'new', '--w', '2', '--node', node.url])
  assert.deepEqual(outcome, { exitCode: 0, stdout: 'stored 3 bytes as b/k\n', stderr: '' })
  const write = node.requests[1]
  assert.equal(write?.url, '/kv/b/k?w=2&ttl=0&keepMeta=true')
  assert.equal(write?.body, 'new')
  assert.equal(write?.headers['causal-context'], 'c1')
})

test('put --ttl takes a time with its unit, 0 for never, and says when the value expires', async (t) => {
  const node = await startFakeNode(t, (_, response) => {
    const expires = 'Sat, 21 Nov 2026 12:07:34 GMT'
    response.writeHead(204, { 'causal-context': 'c', 'x-expires': expires }).end()
  })
  const put = ['put', 'b', 'k', 'v', '--blind', '--node', node.url]
  const seconds = { '90s': 90, '15m': 900, '1h': 3600, '1h30m': 5400, '7d': 604_800, 5: 5, 0: 0 }
  for (const [ttl, expected] of Object.entries(seconds)) {
    const { stdout, exitCode } = await run([...put, '--ttl', ttl])
    assert.deepEqual([exitCode, node.requests.at(-1)?.url], [0, `/kv/b/k?ttl=${expected}`])
    assert.equal(stdout, 'stored 1 byte as b/k, which expires at 2026-11-21T12:07:34.000Z\n')
  }
  await run(put)
  assert.equal(node.requests.at(-1)?.url, '/kv/b/k')
  const { stdout } = await run([...put, '--json'])
  assert.equal(JSON.parse(stdout).expires, '2026-11-21T12:07:34.000Z')
})

test('get, put and delete accept both quorums and send the relevant one', async (t) => {
  const node = await startFakeNode(t, (request, response) => {
    if (request.method === 'GET') sendValue(response, 'old', 'c1')
    else response.writeHead(204, { 'causal-context': 'c2', etag: '"e2"' }).end()
  })
  const quorums = ['--r', 'all', '--w', '1', '--node', node.url]
  for (const command of [
    ['get', 'b', 'k'],
    ['put', 'b', 'k', 'new'],
    ['delete', 'b', 'k']
  ]) {
    assert.equal((await run([...command, ...quorums])).exitCode, 0)
  }
  const asked = node.requests.map(({ method, url }) => `${method} ${url}`)
  assert.deepEqual(asked, [
    'GET /kv/b/k?r=all',
    'GET /kv/b/k?r=all',
    'PUT /kv/b/k?r=all&w=1&ttl=0&keepMeta=true',
    'GET /kv/b/k?r=all',
    'DELETE /kv/b/k?r=all&w=1'
  ])
})

test('put reports the siblings that it replaces', async (t) => {
  const node = await startFakeNode(t, (request, response) => {
    if (request.method === 'GET') sendSiblings(response, ['a', 'b'], 'c2')
    else response.writeHead(204, { 'causal-context': 'c3', etag: '"e3"' }).end()
  })
  const { stdout, stderr, exitCode } = await run([
    'put',
    'b',
    'k',
    'x',
    '--json',
    '--node',
    node.url
  ])
  assert.equal(exitCode, 0)
  assert.match(stderr, /replaced 2 siblings/)
  const written = { context: 'c3', etag: 'e3', expires: null }
  const expected = { bucket: 'b', key: 'k', ...written, siblingsSettled: 2 }
  assert.deepEqual(JSON.parse(stdout), expected)
  assert.equal(node.requests[1]?.headers['causal-context'], 'c2')
})

test('delete sends no request if its read finds nothing', async (t) => {
  const node = await startFakeNode(t, (request, response) => {
    if (request.method === 'GET') sendMissing(response)
    else response.writeHead(204, { 'causal-context': 'c', etag: '"e"' }).end()
  })
  const { stdout, exitCode } = await run(['delete', 'b', 'k', '--node', node.url])
  assert.deepEqual([stdout, exitCode], ['there is no b/k: nothing was deleted\n', 0])
  const told = await run(['delete', 'b', 'k', '--json', '--node', node.url])
  assert.equal(JSON.parse(told.stdout).context, null)
  assert.ok(node.requests.every(({ method }) => method === 'GET'))
  await run(['delete', 'b', 'k', '--blind', '--node', node.url])
  assert.equal(node.requests.at(-1)?.method, 'DELETE')
})

test('put does not read with --blind, nor delete with --context', async (t) => {
  const node = await startFakeNode(t, (_, response) =>
    response.writeHead(204, { 'causal-context': 'c8' }).end()
  )
  const env = { ANNEAL_NODE: node.url }
  assert.equal((await run(['put', 'b', 'k', '-', '--blind'], { env, stdin: 'piped' })).exitCode, 0)
  assert.equal((await run(['delete', 'b', 'k', '--context', 'c7'], { env })).exitCode, 0)
  const seen = node.requests.map(({ method, headers, body }) => [
    method,
    headers['causal-context'],
    body
  ])
  assert.deepEqual(seen, [
    ['PUT', undefined, 'piped'],
    ['DELETE', 'c7', '']
  ])
})

test('delete sends the context of its read, even for a deleted key', async (t) => {
  const node = await startFakeNode(t, (request, response) => {
    if (request.method === 'GET') sendMissing(response, 'c1')
    else response.writeHead(204, { 'causal-context': 'c2' }).end()
  })
  const outcome = await run(['delete', 'b', 'k', '--node', node.url])
  assert.deepEqual(outcome, { exitCode: 0, stdout: 'deleted b/k\n', stderr: '' })
  assert.equal(node.requests[1]?.headers['causal-context'], 'c1')
})

test('an unavailable cluster exits with 3, a bad request with 2, other errors with 1', async (t) => {
  const refusals = [
    [503, 'quorum_unavailable', 3],
    [504, 'timeout', 3],
    [507, 'disk_full', 3],
    [400, 'bad_key', 2],
    [404, 'no_such_route', 1]
  ] as const
  for (const [status, code, exitCode] of refusals) {
    const node = await startFakeNode(t, (_, response) => sendProblem(response, status, code))
    const outcome = await run(['get', 'b', 'k', '--node', node.url])
    assert.deepEqual([outcome.exitCode, outcome.stdout], [exitCode, ''])
    assert.match(outcome.stderr, new RegExp(`this is ${code} \\(${code}\\)`))
    const document = await run(['get', 'b', 'k', '--json', '--node', node.url])
    assert.equal(JSON.parse(document.stdout).error.code, code)
  }
})

test('wrong usage exits with 2 and sends no request', async (t) => {
  const node = await startFakeNode(t, (_, response) => response.end())
  const env = { ANNEAL_NODE: node.url }
  const wrong = [
    [],
    ['frobnicate'],
    ['get', 'b'],
    ['get', 'b', 'k', 'x'],
    ['get', 'b', 'caf\ufffd'],
    ['get', 'b', 'k', '--r', '0'],
    ['get', 'b', 'k', '--r', 'most'],
    ['get', 'b', 'k', '--node', 'http://'],
    ['put', 'b', 'k', 'v', '--blind', '--context', 'c'],
    ['put', 'b', 'k'],
    ...['', '0.5', '1 hour', '1x', 'h', '-1', '1.5s', '1M', '1h30', '9999w', '1e9'].map((ttl) => [
      ...['put', 'b', 'k', 'v', `--ttl=${ttl}`]
    ]),
    ['demo', '--nodes', '0'],
    ['demo', '--http-port', '9801'],
    ['demo', '--http-port', '65535'],
    ['start', '--set', 'nonsense']
  ]
  for (const args of wrong) {
    const outcome = await run(args, { env, stdin: null })
    assert.equal(outcome.exitCode, 2, args.join(' '))
    assert.equal(outcome.stdout, '', args.join(' '))
    assert.notEqual(outcome.stderr, '', args.join(' '))
  }
  assert.equal(node.requests.length, 0)
})

test('--node overrides ANNEAL_NODE, and an empty variable is ignored', () => {
  const usual = ['http://127.0.0.1:8801']
  assert.deepEqual(nodeUrls({}, { env: {} }), usual)
  assert.throws(() => nodeUrls({}, { env: { ANNEAL_NODE: '' } }), /ANNEAL_NODE is empty/)
  assert.deepEqual(nodeUrls({}, { env: { ANNEAL_NODE: 'a:1, b:2' } }), ['a:1', 'b:2'])
  assert.deepEqual(nodeUrls({ node: 'c:3' }, { env: { ANNEAL_NODE: 'a:1' } }), ['c:3'])
})
