import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import { describe, heldBytes, jsonOf, send, sendJson } from '../../support/http-request.ts'
import { RawConnection } from '../../support/raw-connection.ts'

/** Valid but uncommon uses of HTTP. */
const maxValueBytes = 256 * 1024
const maxInFlightBytes = 4 * maxValueBytes
let cluster: ClusterProcess
let n1: string

before(async () => {
  const limits = { maxValueBytes, maxInFlightBytes }
  const set = Object.entries(limits).map(([name, bytes]) => `limits.${name}=${bytes}`)
  cluster = await ClusterProcess.start({ set })
  ;[n1 = ''] = cluster.urls
})

after(() => cluster?.stop())

test('a pipelined request sees the write before it', async () => {
  await sendJson(n1, 'PUT', '/buckets/pipelined', { type: 'consistent' })
  const connection = await RawConnection.open(n1)
  const head = 'Host: a\r\nIf-None-Match: *\r\nContent-Length: 1\r\n\r\n'
  const put = (value: string) => `PUT /kv/pipelined/k HTTP/1.1\r\n${head}${value}`
  const last = 'GET /kv/pipelined/k HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n'
  const received = await connection.send(put('1') + put('2') + last).closed()
  const statuses = received.match(/HTTP\/1\.1 \d+/g)?.map((line) => Number(line.slice(-3)))
  assert.deepEqual(statuses, [204, 412, 200], received)
  assert.ok(received.endsWith('\r\n\r\n1'), received)
})

test('a request with a content type but no length has an empty body', async () => {
  const head = 'HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n'
  const statuses = {
    'PUT /kv/empty/k': 204,
    'PUT /kv/empty/k?': 204,
    'DELETE /kv/empty/k': 204,
    'POST /kv/batch': 400
  }
  for (const [line, status] of Object.entries(statuses)) {
    const connection = await RawConnection.open(n1)
    const received = await connection.send(`${line} ${head}`).closed()
    assert.ok(received.startsWith(`HTTP/1.1 ${status} `), received)
  }
})

test('a value keeps a content type that is not well formed', async () => {
  for (const [i, type] of ['text', 'a/b/c; x', 'application/json'].entries()) {
    for (const body of ['{', '{'.repeat(100_000)]) {
      const path = `/kv/typed/${i}-${body.length}`
      const written = await send(n1, 'PUT', path, { headers: { 'Content-Type': type }, body })
      assert.equal(written.status, 204, describe(written))
      const [read, head] = [await send(n1, 'GET', path), await send(n1, 'HEAD', path)]
      assert.deepEqual([read.headers['content-type'], read.text], [type, body])
      assert.deepEqual([head.headers['content-length'], head.text], [String(body.length), ''])
    }
  }
})

test('the router decodes a key exactly once, and gives no character a meaning', async () => {
  const keys = ['%', '%25', '%2F', '%2525é', '/', 'a/touch', '?#;:*', '.', '..', '+ \0', '\\']
  for (const key of keys) {
    const written = await send(n1, 'PUT', `/kv/routed/${encodeURIComponent(key)}`, { body: key })
    assert.equal(written.status, 204, describe(written))
  }
  assert.deepEqual(jsonOf(await send(n1, 'GET', '/kv/routed'))['keys'], keys.toSorted())
  for (const key of keys) {
    const proxied = await send(n1, 'GET', `http://localhost/kv/routed/${encodeURIComponent(key)}`)
    assert.equal(proxied.text, key)
  }
})

test('a client that pipelines without limit is disconnected, and others are unaffected', async () => {
  const connection = await RawConnection.open(n1)
  const get = 'GET /kv/pipelined/none HTTP/1.1\r\nHost: a\r\n\r\n'
  for (let i = 0; i < 100; i++) connection.send(get.repeat(1000))
  await connection.closed()
  assert.equal((await send(n1, 'GET', '/livez')).status, 200)
})

test('a malformed request is answered after the writes before it', async () => {
  const connection = await RawConnection.open(n1)
  const put = 'PUT /kv/pipelined/before HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n1'
  const broken = 'GET /kv/pipelined/before HTTP/1.1\r\nHost: a\r\nno header\r\n\r\n'
  const received = await connection.send(put + put + broken).closed()
  const statuses = received.match(/HTTP\/1\.1 \d+/g)?.map((line) => Number(line.slice(-3)))
  assert.deepEqual(statuses, [204, 204, 400], received)
})

test('hundreds of small chunked writes can be pipelined', async () => {
  const connection = await RawConnection.open(n1)
  const head = 'Host: a\r\nTransfer-Encoding: chunked\r\n\r\n'
  const puts = Array.from({ length: 200 }, (_, i) => {
    return `PUT /kv/pipelined/${i} HTTP/1.1\r\n${head}1\r\n1\r\n0\r\n\r\n`
  })
  await connection.send(puts.join('')).receivedTimes('HTTP/1.1 204', 200)
  connection.destroy()
})

test('an idle node accepts a batch larger than its memory limit', async () => {
  const value = Buffer.alloc(maxValueBytes, 'v').toString('base64')
  const operation = { op: 'put', bucket: 'batch', key: 'large', value }
  for (const chunked of [false, true]) {
    const body = JSON.stringify({ ops: [operation] }).padEnd(maxInFlightBytes + 1024)
    const headers = { 'content-type': 'application/json' }
    const answer = await send(n1, 'POST', '/kv/batch', { body, chunked, headers })
    assert.equal(answer.status, 200, describe(answer))
  }
})

test('an aborted upload releases its memory, with or without keep-alive', async () => {
  const value = 'x'.repeat(maxValueBytes - 1024)
  const head = 'Host: a\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n'
  for (let i = 0; i < 5; i++) {
    const connection = await RawConnection.open(n1)
    const chunk = `${value.length.toString(16)}\r\n${value}\r\n`
    connection.send(`PUT /kv/chunked/broken-${i} HTTP/1.1\r\n${head}${chunk}`)
    await cluster.node(1).until('holding the body', async () => (await heldBytes(n1)) > 0)
    connection.destroy()
    await cluster.node(1).until('free of bodies', async () => (await heldBytes(n1)) === 0)
  }
})

test('many small chunked bodies are accepted concurrently', async () => {
  const answers = await Promise.all(
    Array.from({ length: 100 }, (_, i) =>
      send(n1, 'PUT', `/kv/chunked/${i}`, { body: `value ${i}`, chunked: true })
    )
  )
  for (const answer of answers) assert.equal(answer.status, 204, describe(answer))
  assert.equal((await send(n1, 'GET', '/kv/chunked/99')).text, 'value 99')
})

test('chunked bodies over the memory limit wait for each other and are released', async () => {
  const value = 'x'.repeat(maxValueBytes - 1024)
  const head = 'Host: a\r\nTransfer-Encoding: chunked\r\n\r\n'
  const begin = async (i: number) => {
    const connection = await RawConnection.open(n1)
    const chunk = `${value.length.toString(16)}\r\n${value}\r\n`
    return connection.send(`PUT /kv/chunked/large-${i} HTTP/1.1\r\n${head}${chunk}`)
  }
  const connections: RawConnection[] = []
  for (let i = 0; i < 8; i++) connections.push((await begin(i)).send('0\r\n\r\n'))
  await Promise.all(connections.map((one) => one.receivedTimes('HTTP/1.1 ', 1)))
  for (const { received } of connections) assert.match(received, /^HTTP\/1\.1 204 /)
  const huge = { body: 'x'.repeat(3 * maxValueBytes), chunked: true }
  expectProblem(await send(n1, 'PUT', '/kv/chunked/huge', huge), 413, 'value_too_large')
  // A disconnect in mid-body releases the bytes.
  const left = await begin(9)
  left.destroy()
  for (const one of connections) one.destroy()
  await cluster.node(1).until('free of bodies', async () => (await heldBytes(n1)) === 0)
})

test('a list that is far too long is refused at once', async () => {
  const ops = Array.from({ length: 4000 }, (_, i) => ({ op: 'get', bucket: 'a', key: `k${i}` }))
  const refused = await sendJson(n1, 'POST', '/kv/batch', { ops })
  const { detail } = expectProblem(refused, 400, 'bad_body')
  assert.equal(detail, 'ops is a list of 4000 entries: it must be a list of at most 1000 entries')
})

test('one of many unknown fields or parameters is named', async () => {
  const names = Array.from({ length: 20 }, (_, i) => `x${i}`)
  const fields = Object.fromEntries(names.map((name) => [name, 1]))
  const body = expectProblem(await sendJson(n1, 'PUT', '/buckets/b', fields), 400, 'bad_body')
  assert.match(String(body['detail']), /^x0 is not a field of this call/)
  const query = names.map((name) => `${name}=1`).join('&')
  const read = expectProblem(await send(n1, 'GET', `/kv/a/b?${query}`), 400, 'bad_parameter')
  assert.match(String(read['detail']), /^"x0" is not a parameter of this call/)
})

test('administrative calls refuse unknown parameters', async () => {
  const calls = [
    ['POST', '/admin/repair?dryRun=true'],
    ['PUT', '/buckets/b?type=lww'],
    ['GET', '/admin/ring?x=1']
  ] as const
  for (const [method, path] of calls) {
    const { detail } = expectProblem(await sendJson(n1, method, path, {}), 400, 'bad_parameter')
    assert.match(String(detail), /is not a parameter of this call: it takes none$/, path)
  }
})

test('batch operations on one key run in order', async () => {
  const [bucket, key] = ['batched', 'k']
  const large = Buffer.alloc(100 * 1024, 'x').toString('base64')
  const ops = [
    { op: 'put', bucket, key, value: large },
    { op: 'delete', bucket, key },
    { op: 'get', bucket, key },
    { op: 'put', bucket, key, value: 'bmV3' },
    { op: 'get', bucket, key }
  ]
  const answer = await sendJson(n1, 'POST', '/kv/batch', { ops })
  const { results } = jsonOf<{ results: { status: number }[] }>(answer)
  assert.deepEqual(
    results.map(({ status }) => status),
    [204, 204, 404, 204, 200]
  )
})

test('JSON that is not valid UTF-8 is refused', async () => {
  const op = '{"ops":[{"op":"put","bucket":"b","key":"a\xff","value":""}]}'
  const headers = { 'Content-Type': 'application/json' }
  const body = Buffer.from(op, 'latin1')
  expectProblem(await send(n1, 'POST', '/kv/batch', { headers, body }), 400, 'bad_body')
})

test('a write with If-Match supersedes only the matched version', async () => {
  const path = '/kv/matched/k'
  const { headers } = await send(n1, 'PUT', path, { body: 'old' })
  const ifMatch = { 'If-Match': headers['etag'] ?? '' }
  const replaced = await send(n1, 'PUT', path, { headers: ifMatch, body: 'new' })
  assert.equal(replaced.status, 204, describe(replaced))
  const read = await send(n1, 'GET', path)
  assert.deepEqual([read.status, read.text], [200, 'new'])
  expectProblem(
    await send(n1, 'PUT', path, { headers: ifMatch, body: 'x' }),
    412,
    'precondition_failed'
  )
})

test('If-Match guards a read', async () => {
  const path = '/kv/conditions/dated'
  const { headers } = await send(n1, 'PUT', path, { body: 'first' })
  const other = { headers: { 'If-Match': '"nope"' } }
  expectProblem(await send(n1, 'GET', path, other), 412, 'precondition_failed')
  const same = await send(n1, 'GET', path, { headers: { 'If-Match': headers['etag'] ?? '' } })
  assert.equal(same.text, 'first')
})

test('partial and encoded values are refused', async () => {
  const path = '/kv/whole/k'
  await send(n1, 'PUT', path, { body: '0123456789' })
  for (const headers of [{ 'Content-Range': 'bytes 2-3/10' }, { 'Content-Encoding': 'gzip' }]) {
    const refused = await send(n1, 'PUT', path, { headers, body: 'XX' })
    const problem = expectProblem(refused, 400, 'bad_parameter')
    assert.deepEqual([problem['parameter']], Object.keys(headers))
  }
  assert.equal((await send(n1, 'GET', path)).text, '0123456789')
})

test('responses require revalidation and forbid scripts', async () => {
  const html = { headers: { 'Content-Type': 'text/html' }, body: '<script>alert(1)</script>' }
  for (const [path, sent] of [
    ['/kv/pages/small', html],
    ['/kv/pages/large', { ...html, body: html.body.padEnd(100_000) }]
  ] as const) {
    await send(n1, 'PUT', path, sent)
    const { headers } = await send(n1, 'GET', path)
    assert.equal(headers['cache-control'], 'no-cache', path)
    assert.equal(headers['content-security-policy'], 'sandbox', path)
    assert.equal(headers['x-content-type-options'], 'nosniff', path)
  }
  assert.equal((await send(n1, 'GET', '/kv/pages/none')).headers['cache-control'], 'no-store')
})

test('pages of other sites change nothing', async () => {
  const pause = (site: string) =>
    send(n1, 'POST', '/admin/repair/pause', { headers: { 'Sec-Fetch-Site': site } })
  for (const site of ['cross-site', 'same-site']) {
    expectProblem(await pause(site), 403, 'forbidden')
  }
  assert.equal((await pause('same-origin')).status, 200)
  assert.equal((await send(n1, 'POST', '/admin/repair/resume')).status, 200)
})

test('Expect: 100-continue with an oversized value is refused at once', async () => {
  const connection = await RawConnection.open(n1)
  const put = (bytes: number) =>
    connection.send(
      `PUT /kv/asked/k HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: ${bytes}\r\n\r\n`
    )
  await put(2).receivedTimes('HTTP/1.1 100 ', 1)
  await connection.send('ok').receivedTimes('HTTP/1.1 204 ', 1)
  const received = await put(maxValueBytes + 1).closed()
  assert.match(received, /HTTP\/1\.1 413 .*"value_too_large"/s)
  assert.match(received, /HTTP\/1\.1 413 .*request-id: /is)
  assert.equal(received.split('HTTP/1.1 100 ').length, 2, received)
})

test('a JSON body that is larger than a value gets its 100 Continue', async () => {
  const connection = await RawConnection.open(n1)
  const body = '{"type":"lww"}'.padEnd(maxValueBytes + 1)
  const head = `Host: a\r\nExpect: 100-continue\r\nContent-Length: ${body.length}\r\n\r\n`
  await connection.send(`PUT /buckets/padded HTTP/1.1\r\n${head}`).receivedTimes('HTTP/1.1 100 ', 1)
  await connection.send(body).receivedTimes('HTTP/1.1 200 ', 1)
  connection.destroy()
})

test('the error for a large body names the limit of its route', async () => {
  const jsonBytesMax = Math.ceil((maxValueBytes * 4) / 3) + 2 ** 20
  const limits = [
    ['PUT', '/kv/large/k', `a value may have up to ${maxValueBytes} bytes`, true],
    ['POST', '/kv/batch', `a batch may have up to ${jsonBytesMax} bytes`, true],
    ['POST', '/atomic/large', 'an atomic write may have up to 262144 bytes together', false],
    ['PATCH', '/kv/large/k', `up to ${maxValueBytes} bytes`, true],
    ['PUT', '/buckets/large', `up to ${jsonBytesMax} bytes`, false]
  ] as const
  for (const [method, path, limit, settingHelps] of limits) {
    for (const chunked of [false, true]) {
      const answer = await send(n1, method, path, { body: ' '.repeat(jsonBytesMax + 1), chunked })
      expectProblem(answer, 413, 'value_too_large')
      assert.ok(answer.text.includes(limit), answer.text)
      assert.equal(answer.text.includes('maxValueBytes'), settingHelps, answer.text)
    }
  }
})

test('a client with Connection: close gets the response, however much it sends', async () => {
  const bytes = 8 * maxValueBytes
  const head = `Host: a\r\nConnection: close\r\nContent-Length: ${bytes}\r\n\r\n`
  for (let i = 0; i < 5; i++) {
    const connection = await RawConnection.open(n1)
    connection.send(`PUT /kv/closing/k HTTP/1.1\r\n${head}`).send(Buffer.alloc(bytes))
    assert.match(await connection.closed(), /^HTTP\/1\.1 413 .*"value_too_large"/s)
  }
})

test('a cursor is valid only for its own listing', async () => {
  for (let i = 0; i < 5; i++) await send(n1, 'PUT', `/kv/listed/k${i}`, { body: 'x' })
  const page = jsonOf(await send(n1, 'GET', '/kv/listed?limit=2'))
  const cursor = String(page['cursor'])
  assert.equal((await send(n1, 'GET', `/kv/listed?cursor=${cursor}`)).status, 200)
  for (const path of ['/kv/other?', '/kv/listed?prefix=k&']) {
    expectProblem(await send(n1, 'GET', `${path}cursor=${cursor}`), 400, 'bad_parameter')
  }
})

test('X-Meta in JSON is the text that was sent', async () => {
  const meta = Buffer.from('été').toString('latin1')
  for (const body of ['a', 'b']) {
    await send(n1, 'PUT', '/kv/meta/k', { headers: { 'X-Meta-Season': meta }, body })
  }
  const { siblings } = jsonOf<{ siblings: { meta: object }[] }>(await send(n1, 'GET', '/kv/meta/k'))
  assert.deepEqual(
    siblings.map((one) => one.meta),
    [{ season: 'été' }, { season: 'été' }]
  )
})

test('a write returns a key whose response exceeds the memory limit', async () => {
  const path = '/kv/roomless/k'
  const body = 'x'.repeat(maxValueBytes - 1024)
  for (let i = 0; i < 3; i++) await send(n1, 'PUT', path, { body })
  const head = `PUT /kv/a/half HTTP/1.1\r\nHost: a\r\nContent-Length: ${maxValueBytes}\r\n\r\n`
  const half = (await RawConnection.open(n1)).send(head + body)
  await cluster.node(1).until('holding its bytes', async () => (await heldBytes(n1)) > 0)
  const answer = await send(n1, 'PUT', `${path}?return=body`, { body: 'small' })
  half.destroy()
  assert.equal(answer.status, 300, describe(answer))
})

test('If-Match on a read applies to the selected sibling, and not to a missing key', async () => {
  for (const body of ['one', 'two']) await send(n1, 'PUT', '/kv/matched/key', { body })
  const { siblings } = jsonOf<{ siblings: { etag: string }[] }>(
    await send(n1, 'GET', '/kv/matched/key')
  )
  const etag = `"${siblings[0]?.etag}"`
  const path = `/kv/matched/key?sibling=${siblings[0]?.etag}`
  const read = await send(n1, 'GET', path, { headers: { 'If-Match': etag } })
  assert.deepEqual([read.status, read.headers['etag']], [200, etag])
  expectProblem(
    await send(n1, 'GET', path, { headers: { 'If-Match': '"x"' } }),
    412,
    'precondition_failed'
  )
  const never = await send(n1, 'GET', '/kv/matched/never', { headers: { 'If-Match': etag } })
  expectProblem(never, 404, 'not_found')
})

test('a batch accepts the largest value', async () => {
  const value = Buffer.alloc(maxValueBytes, 'x').toString('base64')
  const ops = [maxValueBytes, maxValueBytes + 1].map((size) => {
    return { op: 'put', bucket: 'b', key: `${size}`, value: Buffer.alloc(size).toString('base64') }
  })
  for (const [i, status] of [204, 413].entries()) {
    const { results } = jsonOf<{ results: { status: number }[] }>(
      await sendJson(n1, 'POST', '/kv/batch', { ops: [ops[i]] })
    )
    assert.equal(results[0]?.status, status)
  }
  assert.ok(value.length > maxValueBytes)
})

test('a query that is not UTF-8 and a compressed transfer encoding are refused', async () => {
  expectProblem(await send(n1, 'GET', '/kv/lit?prefix=%E4'), 400, 'bad_parameter')
  const packed = { headers: { 'Transfer-Encoding': 'gzip, chunked' }, body: 'x', chunked: true }
  expectProblem(await send(n1, 'PUT', '/kv/lit/packed', packed), 400, 'bad_request')
})

test('a 304 says when the value expires', async () => {
  const { headers } = await send(n1, 'PUT', '/kv/expiry/k?ttl=3600', { body: 'x' })
  const read = await send(n1, 'GET', '/kv/expiry/k', { headers: { 'If-None-Match': '*' } })
  assert.deepEqual([read.status, read.headers['x-expires']], [304, String(headers['x-expires'])])
})

test('a null ttl in a batch is the same as none', async () => {
  const ops = [{ op: 'put', bucket: 'expiry', key: 'null', value: '', ttl: null }]
  const answer = await sendJson(n1, 'POST', '/kv/batch', { ops })
  assert.match(answer.text, /"status":204.*"expires":null/)
})

test('a small body that arrives in pieces is stored whole, and not at all if the client leaves', async () => {
  for (const [key, status] of [
    ['left', 404],
    ['whole', 200]
  ] as const) {
    const connection = await RawConnection.open(n1)
    const head = 'Host: a\r\nConnection: close\r\nContent-Length: 6'
    connection.send(`PUT /kv/pieces/${key} HTTP/1.1\r\n${head}\r\n\r\nabc`)
    assert.equal((await send(n1, 'GET', `/kv/pieces/${key}`)).status, 404)
    if (key === 'left') connection.socket.end()
    else connection.send('def')
    await connection.closed()
    assert.equal((await send(n1, 'GET', `/kv/pieces/${key}`)).status, status)
  }
  assert.equal((await send(n1, 'GET', '/kv/pieces/whole')).text, 'abcdef')
})
