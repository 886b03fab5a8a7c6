import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdir, stat, writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../../processes/harness/cluster-process.ts'
import { bearer, rootToken } from '../../../processes/harness/root-token.ts'
import { runAnneal } from '../../../processes/harness/run-anneal.ts'
import type { ServerProcess } from '../../../processes/harness/server-process.ts'
import { describe, jsonOf, send } from '../../../support/http-request.ts'
import { ask, createToken, statusWith } from './secured-cluster.ts'

interface Operation {
  readonly 'x-role'?: string
  readonly 'x-buckets'?: string
  readonly responses: object
}

const ranks = ['none', 'metrics', 'read', 'write', 'admin']
let cluster: ClusterProcess
let node: ServerProcess
let operations: (Operation & { readonly call: string })[]

before(async () => {
  const set = ['replication.n=1']
  cluster = await ClusterProcess.start({ nodes: 1, needsTokens: true, set })
  node = cluster.node(1)
  type Document = { paths: Record<string, Record<string, Operation>> }
  const { paths } = jsonOf<Document>(await ask(node, rootToken, 'GET /openapi.json'))
  operations = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, one]) => ({
      ...one,
      call: `${method.toUpperCase()} ${path}`
    }))
  )
})
after(() => cluster?.stop())

/** Calls an operation on a bucket, and checks that its status is documented. */
async function statusOf(
  operation: (typeof operations)[number],
  token: string | null,
  bucket: string
) {
  const [method = '', path = ''] = operation.call
    .replace('{bucket}', bucket)
    .replaceAll(/\{\w+\}/g, 'x')
    .split(' ')
  const answer = await fetch(`${node.url}${path}`, { method, headers: bearer(token) })
  await answer.body?.cancel()
  assert.ok(answer.status in operation.responses, `${operation.call}: ${answer.status}`)
  if (answer.status === 401) assert.equal(answer.headers.get('www-authenticate'), 'Bearer')
  return [401, 403].includes(answer.status) ? answer.status : 'allowed'
}

test('only the probes need no token, and only data calls need write', () => {
  const withRole = (role: string) =>
    operations.flatMap((one) => (one['x-role'] === role ? one.call : [])).sort()
  assert.deepEqual(withRole('none'), ['GET /livez', 'GET /readyz'])
  assert.deepEqual(withRole('metrics'), ['GET /metrics'])
  assert.deepEqual(withRole('write'), [
    'DELETE /kv/{bucket}/{key}',
    'PATCH /kv/{bucket}/{key}',
    'POST /kv/{bucket}/{key}/increment',
    'POST /kv/{bucket}/{key}/touch',
    'PUT /kv/{bucket}/{key}'
  ])
  const changing = withRole('read').filter((call) => !/^(GET|HEAD) /.test(call))
  assert.deepEqual(changing, ['POST /atomic/{bucket}', 'POST /kv/batch'])
  assert.equal(ranks.flatMap(withRole).length, operations.length)
})

test('every operation answers every role as the OpenAPI document says', async () => {
  for (const role of ['metrics', 'read', 'write', 'admin'] as const) {
    const wide = await createToken(node, role, { role })
    const limited = await createToken(node, `${role}-carts`, { role, buckets: ['cart*'] })
    for (const operation of operations) {
      const { call, 'x-role': needed = '', 'x-buckets': rule = 'any' } = operation
      const expect = async (token: string, bucket: string, fits: boolean) => {
        const expected = fits && ranks.indexOf(role) >= ranks.indexOf(needed) ? 'allowed' : 403
        assert.equal(
          await statusOf(operation, token, bucket),
          expected,
          `${role} ${call} ${bucket}`
        )
      }
      await expect(wide, 'orders', true)
      await expect(limited, 'orders', rule === 'any')
      await expect(limited, 'carts', rule === 'any' || call.includes('{bucket}'))
    }
  }
})

test('the metrics show a limited token no other bucket and no other token', async () => {
  const tenant = async (name: string) => {
    const token = await createToken(node, `${name}-app`, { role: 'write', buckets: [`${name}*`] })
    await ask(node, rootToken, `PUT /buckets/${name}`, { maxKeys: 10 })
    assert.equal((await ask(node, token, `PUT /kv/${name}/k`, 1)).status, 204)
    return token
  }
  const own = await tenant('acme')
  await tenant('globex')
  const scraper = await createToken(node, 'scraper', { role: 'metrics' })
  const metricsFor = async (token: string) => (await ask(node, token, 'GET /metrics')).text
  const all = await metricsFor(scraper)
  for (const label of ['bucket="globex"', 'token="globex-app"'])
    assert.ok(all.includes(label), label)
  const limited = await metricsFor(own)
  assert.doesNotMatch(limited, /globex|scraper/)
  assert.match(limited, /bucket="acme"/)
  assert.match(limited, /^anneal_process_start_time_seconds/m)
})

test('every operation but the probes refuses a missing or wrong token', async () => {
  const [id] = (await createToken(node, 'guessed', { role: 'admin' })).split('.')
  for (const operation of operations) {
    const expected = operation['x-role'] === 'none' ? 'allowed' : 401
    for (const token of [null, `${id}.${'A'.repeat(43)}`]) {
      assert.equal(await statusOf(operation, token, 'b'), expected, operation.call)
    }
  }
  for (const chunked of [false, true]) {
    for (const path of ['/kv/b/k', '/buckets/b']) {
      assert.equal((await send(node.url, 'PUT', path, { body: '{}', chunked })).status, 401)
    }
  }
  for (const call of ['GET /openapi.json', 'GET /nothing', `GET /buckets?token=${rootToken}`]) {
    assert.equal((await ask(node, null, call)).status, 401, call)
  }
  assert.equal((await ask(node, null, 'GET /')).status, 200)
})

test('a path that the router rejects needs a token too', async () => {
  for (const path of ['/%ff', '/kv/%ff/k', `/kv/b/${'k'.repeat(13_000)}`]) {
    assert.equal((await ask(node, null, `GET ${path}`)).status, 401)
    assert.equal((await ask(node, rootToken, `GET ${path}`)).status, 400)
  }
})

test('bucket patterns hold in batches, in listings and however a name is encoded', async () => {
  const token = await createToken(node, 'shop', { role: 'write', buckets: ['cart*'] })
  const reader = await createToken(node, 'reader')
  const ops = ['cart', 'orders'].flatMap((bucket) => [
    { op: 'put', bucket, key: 'k', value: 'eA==' },
    { op: 'get', bucket, key: 'k' },
    { op: 'set', bucket, key: 'k', siblings: [{ value: 'eA==' }] },
    { op: 'delete', bucket, key: 'k' }
  ])
  const statuses = async (as: string) => {
    const answer = await ask(node, as, 'POST /kv/batch', { ops })
    return jsonOf<{ results: { status: number }[] }>(answer).results.map(({ status }) => status)
  }
  assert.deepEqual(await statuses(token), [204, 200, 200, 204, 403, 403, 403, 403])
  assert.deepEqual(await statuses(reader), [403, 404, 403, 403, 403, 404, 403, 403])
  for (const bucket of ['cart', 'orders']) {
    await ask(node, rootToken, `PUT /buckets/${bucket}`, { ttl: 60 })
  }
  const { buckets } = jsonOf<{ buckets: { bucket: string }[] }>(
    await ask(node, token, 'GET /buckets')
  )
  assert.deepEqual(
    buckets.map(({ bucket }) => bucket),
    ['cart']
  )
  assert.equal((await ask(node, token, 'PUT /kv/%63art/k', 'x')).status, 204)
  for (const path of ['/kv/%6Frders/cart', '/kv/xcart/k', '/kv/batch', '/kv/%2A/k']) {
    assert.equal((await ask(node, token, `GET ${path}`)).status, 403, path)
  }
})

test('an event stream ends when its token is revoked or expires', async () => {
  for (const expiresInSeconds of [undefined, 3]) {
    const token = await createToken(node, 'watcher', { expiresInSeconds })
    const stream = await fetch(`${node.url}/admin/events`, { headers: bearer(token) })
    assert.equal(stream.status, 200)
    if (expiresInSeconds === undefined) await ask(node, rootToken, 'DELETE /admin/tokens/watcher')
    assert.match(await stream.text(), /event: state/)
    const refused = await ask(node, token, 'GET /kv/b/k')
    assert.match(refused.text, expiresInSeconds ? /has expired/ : /was revoked/)
  }
})

test('a body that arrives after the revocation is not applied', async () => {
  const token = await createToken(node, 'thief', { role: 'admin' })
  const headers = { ...bearer(token), Expect: '100-continue' }
  const held = request(`${node.url}/admin/tokens`, { method: 'POST', headers, agent: false })
  await once(held, 'continue')
  await ask(node, rootToken, 'DELETE /admin/tokens/thief')
  const [answer] = await once(held.end('{"name":"back-door"}'), 'response')
  assert.equal(answer.resume().statusCode, 401)
})

test('an empty body that ends after the revocation does not revoke another token', async () => {
  const token = await createToken(node, 'thief', { role: 'admin' })
  const victim = await createToken(node, 'victim')
  const body = { 'Transfer-Encoding': 'chunked', Expect: '100-continue' }
  const options = { method: 'DELETE', headers: { ...bearer(token), ...body }, agent: false }
  const held = request(`${node.url}/admin/tokens/victim`, options)
  await once(held, 'continue')
  await ask(node, rootToken, 'DELETE /admin/tokens/thief')
  const [answer] = await once(held.end(), 'response')
  assert.equal(answer.resume().statusCode, 401)
  assert.equal(await statusWith(node, victim), 200)
})

test('a token does not outlive the token that created it', async () => {
  const parent = await createToken(node, 'parent', { role: 'admin', expiresInSeconds: 600 })
  const heir = jsonOf(await ask(node, parent, 'POST /admin/tokens', { name: 'heir' }))
  assert.equal(heir['expires'], jsonOf(await ask(node, parent, 'GET /admin/whoami'))['expires'])
})

test('a limited token sees neither backups nor amounts of data in the status or in the events', async () => {
  const token = await createToken(node, 'tenant', { buckets: ['cart'] })
  const target = join(cluster.directory, 'payroll')
  await ask(node, rootToken, 'POST /admin/backups', { target })
  const status = async (as: string) => (await ask(node, as, 'GET /admin/status')).text
  await node.until('shows the backup', async () => (await status(rootToken)).includes('payroll'))
  const amounts = /"(keys|dataBytes|liveBytes)":\d/
  assert.match(await status(rootToken), amounts)
  assert.doesNotMatch(await status(token), amounts)
  assert.doesNotMatch(await status(token), /payroll/)
  const stream = await fetch(`${node.url}/admin/events`, { headers: bearer(token) })
  let events = ''
  for await (const chunk of stream.body ?? []) {
    events += Buffer.from(chunk)
    if (events.includes('event: membership')) break
  }
  assert.doesNotMatch(events, /payroll/)
  assert.doesNotMatch(events, amounts)
})

test('the files of a node are private to its user', async () => {
  const { data } = node.settings
  for (const name of ['.', ...(await readdir(data, { recursive: true }))]) {
    assert.equal((await stat(join(data, name))).mode & 0o077, 0, name)
  }
})

test('the command line creates, lists and revokes tokens', async () => {
  const env = { ANNEAL_NODE: node.url, ANNEAL_TOKEN_FILE: join(cluster.directory, 'root-token') }
  const created = await runAnneal(
    ['token', 'create', 'cli', '--bucket', 'a*', '--expires', '90d'],
    { env }
  )
  const token = String(created.stdout).trim()
  const refused = await runAnneal(['put', 'a', 'k', 'v'], { env: { ...env, ANNEAL_TOKEN: token } })
  assert.match(refused.stderr, /the token cli has the role read, and this needs the role write/)
  const listed = await runAnneal(['token', 'list'], { env })
  assert.match(
    String(listed.stdout),
    /^cli +[0-9a-f]{16} +read +a\* +active +2\S+Z +2\S+Z +root +-$/m
  )
  assert.match(
    String((await runAnneal(['token', 'revoke', token], { env })).stdout),
    /^revoked cli/
  )
  assert.equal(await statusWith(node, token), 401)
})

test('refusals and actions are logged with name, address and request id, and without secrets', async () => {
  const token = await createToken(node, 'audited', { role: 'write' })
  const lineOf = async (as: string, requestId: string, path: string) => {
    await send(node.url, 'DELETE', path, { headers: { ...bearer(as), 'Request-Id': requestId } })
    const find = () => node.log.filter((line) => line['requestId'] === requestId)
    await node.until(`logged ${requestId}`, () => find().length > 0)
    return find().map((line) => [line['audit'], line['tokenName'], line['address'], line['status']])
  }
  const refusal = [['refusal', 'audited', '127.0.0.1', undefined]]
  assert.deepEqual(await lineOf(token, 'r1', '/buckets/b'), refusal)
  assert.deepEqual(await lineOf(rootToken, 'r2', '/buckets/b'), [
    ['action', 'root', '127.0.0.1', 204]
  ])
  await lineOf(rootToken, 'r3', `/admin/tokens/${token}`)
  await lineOf(rootToken, 'r4', `/admin/tokens/${rootToken}`)
  await lineOf(token, 'r5', `/admin/tokens/${rootToken}`)
  await lineOf(rootToken, 'r6', `/admin/tokens/${token.slice(0, 16)}`)
  await lineOf(token, 'r7', `/buckets/${rootToken}`)
  for (const id of [token, token.slice(17), rootToken]) {
    await send(node.url, 'GET', '/buckets', { headers: { 'Request-Id': id } })
  }
  await lineOf(token, 'r8', '/buckets/b')
  const log = JSON.stringify(node.log)
  assert.ok(!log.includes(token.slice(17)) && !log.includes(rootToken))
  const revocation = node.log.find((line) => line['requestId'] === 'r6')
  assert.deepEqual(revocation?.['subject'], { name: 'audited' })
})

test('the line of a refusal names the route and the bucket, but never a key', async () => {
  const token = await createToken(node, 'former', { role: 'write' })
  await ask(node, rootToken, 'DELETE /admin/tokens/former')
  for (const [index, [given, shown]] of [
    ['/kv/sessions/session-id', '/kv/sessions/:key'],
    ['/~/kv/sessions/session-id', '/kv/sessions/:key'],
    ['/%6bv/sessions/session-id', '/kv/sessions/:key'],
    ['/kv/sessions?prefix=session-id', '/kv/sessions'],
    ['/admin/keys/sessions/session-id', '/admin/keys/sessions/:key'],
    ['/kv/sessions/user/session-id', null],
    ['/kv/sessions/session-id%ff', null],
    ['/sessions/session-id', null]
  ].entries()) {
    await send(node.url, 'GET', String(given), {
      headers: { ...bearer(token), 'Request-Id': `k${index}` }
    })
    const find = () => node.log.find((line) => line['requestId'] === `k${index}`)
    await node.until(`logged ${given}`, () => find() !== undefined)
    assert.equal(find()?.['path'], shown, String(given))
  }
  assert.ok(!JSON.stringify(node.log).includes('session-id'))
})

test('the root token can be replaced, and a broken file leaves the old one in force', async () => {
  const file = join(cluster.directory, 'root-token')
  const next = 'the-next-root-token-of-this-cluster'
  await writeFile(file, '')
  const isTold = async () =>
    /reload_failed 1/.test((await ask(node, rootToken, 'GET /metrics')).text)
  await node.until('reports the broken file', isTold)
  await writeFile(file, `${next}\r\n${rootToken}\n`)
  await node.until('accepts the new token', async () => (await statusWith(node, next)) === 200)
  assert.equal(await statusWith(node, rootToken), 200)
  await writeFile(file, next)
  await node.until('refuses the old token', async () => (await statusWith(node, rootToken)) === 401)
  const answer = await ask(node, next, 'GET /metrics')
  assert.match(answer.text, /anneal_root_token_reload_failed 0/, describe(answer))
})
