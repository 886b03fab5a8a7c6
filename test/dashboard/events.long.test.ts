import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import type { TSchema } from 'typebox'
import { Check, Errors } from 'typebox/value'
import { eventSchemas } from '../../dashboard/event-schemas.ts'
import { streamsMax } from '../../server/gateway/gateway.ts'
import type { ClusterLoad } from '../../server/status/schemas.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { jsonOf, keyPath, send } from '../support/http-request.ts'

/** How long a stopping node would wait for an open stream. */
const drainMs = 60_000

let cluster: ClusterProcess

before(async () => {
  cluster = await ClusterProcess.start({ set: [`http.drainMs=${drainMs}`] })
})
after(() => cluster?.stop())

interface ServerEvent {
  readonly name: string
  readonly data: unknown
}

/** Yields the events of a node until the stream ends. */
async function* eventsOf(url: string, signal?: AbortSignal): AsyncGenerator<ServerEvent> {
  const answer = await fetch(`${url}/admin/events`, signal === undefined ? {} : { signal })
  assert.equal(answer.headers.get('content-type'), 'text/event-stream')
  let text = ''
  for await (const chunk of answer.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += chunk
    const blocks = text.split('\n\n')
    text = blocks.pop() ?? ''
    for (const block of blocks) {
      const found = /^event: (.*)\ndata: (.*)$/.exec(block)
      if (found !== null) yield { name: found[1] ?? '', data: JSON.parse(found[2] ?? '') }
    }
  }
}

test('a stream starts with all events, and they match their schemas', async () => {
  const schemas: Readonly<Record<string, TSchema>> = eventSchemas
  const { url } = cluster.node(1)
  await send(url, 'POST', '/admin/repair')
  const seen: string[] = []
  for await (const { name, data } of eventsOf(url)) {
    const schema = schemas[name]
    assert.ok(schema, `an event ${name} that is not described`)
    assert.ok(
      Check(schema, data),
      `${name}: ${JSON.stringify([...Errors(schema, data)].slice(0, 3))}`
    )
    seen.push(name)
    if (seen.filter((one) => one === 'state').length === 5) break
  }
  assert.deepEqual(seen.slice(0, 8), [
    'state',
    'summary',
    'nodes',
    'history',
    'hotKeys',
    'map',
    'membership',
    'state'
  ])
  assert.equal(seen.filter((name) => name === 'membership').length, 1, 'it has not changed')
})

test('any node counts the keys of all buckets, and the requests at all nodes', async () => {
  for (const [i, bucket] of ['a', 'a', 'ü'].entries()) {
    await send(cluster.node(i + 1).url, 'PUT', `${keyPath(bucket, `k${i}`)}?w=3`, { body: 'x' })
  }
  const node = cluster.node(2)
  const defaults = { type: 'siblings', ttl: null, r: null, w: null }
  assert.deepEqual(jsonOf(await send(node.url, 'GET', '/buckets')), {
    buckets: [
      { bucket: 'a', ...defaults, keys: 2, bytes: 2 },
      { bucket: 'ü', ...defaults, keys: 1, bytes: 1 }
    ]
  })
  await node.until('has booked three writes', async () => {
    const { samples } = jsonOf<ClusterLoad>(await send(node.url, 'GET', '/admin/load?step=10'))
    return Math.round(samples.reduce((sum, { writes }) => sum + writes * 10, 0)) === 3
  })
})

test('the load counts each key of a large batch, as a read or as a write', async () => {
  const node = cluster.node(1)
  const ops = Array.from({ length: 500 }, (_, i) => ({
    bucket: 'a',
    key: `batch${i}`,
    ...(i < 300 ? { op: 'get' } : { op: 'put', value: 'eA==' })
  }))
  const headers = { 'content-type': 'application/json' }
  const answer = await send(node.url, 'POST', '/kv/batch', {
    body: JSON.stringify({ ops }),
    headers
  })
  assert.equal(answer.status, 200)
  await node.until('has booked the keys, besides the three earlier writes', async () => {
    const { samples } = jsonOf<ClusterLoad>(await send(node.url, 'GET', '/admin/load?step=10'))
    const total = (field: 'reads' | 'writes') =>
      Math.round(samples.reduce((sum, sample) => sum + sample[field] * 10, 0))
    return total('reads') === 300 && total('writes') === 203
  })
})

test('a listener beyond the limit gets Retry-After, and the others continue', async () => {
  const { url } = cluster.node(2)
  const leave = new AbortController()
  const streams = await Promise.all(
    Array.from({ length: streamsMax }, () => fetch(`${url}/admin/events`, { signal: leave.signal }))
  )
  assert.ok(streams.every(({ status }) => status === 200))
  const refused = await send(url, 'GET', '/admin/events')
  assert.equal(refused.status, 503)
  assert.equal(jsonOf<{ code: string }>(refused).code, 'overloaded')
  assert.equal(refused.headers['retry-after'], '1')
  leave.abort()
  await cluster.node(2).until('takes a listener again', async () => {
    const again = new AbortController()
    const { status } = await fetch(`${url}/admin/events`, { signal: again.signal })
    again.abort()
    return status === 200
  })
})

test('repairing a key returns the new state of its replicas', async () => {
  const { url } = cluster.node(1)
  await send(url, 'PUT', keyPath('b', 'k'), { body: 'x' })
  const answer = await send(url, 'POST', '/admin/keys/b/k/repair')
  assert.equal(answer.status, 200)
  const { replicas } = jsonOf<{ replicas: { state: string; digest: string }[] }>(answer)
  assert.deepEqual(
    replicas.map(({ state }) => state),
    ['ok', 'ok', 'ok']
  )
  assert.equal(new Set(replicas.map(({ digest }) => digest)).size, 1)
})

test('the page and its assets are served with a policy that forbids inline code', async () => {
  const { url } = cluster.node(1)
  const page = await send(url, 'GET', '/')
  const policy = page.headers['content-security-policy'] ?? ''
  assert.match(policy, /default-src 'none'/)
  assert.doesNotMatch(policy, /unsafe/)
  const wanted = [...page.text.matchAll(/(?:src|href)="(dashboard\/[^"]+)"/g)].map(
    ([, p]) => `/${p}`
  )
  assert.ok(wanted.length > 3)
  for (const path of wanted) {
    const file = await send(url, 'GET', path)
    assert.equal(file.status, 200, path)
    const headers = { 'If-None-Match': file.headers['etag'] ?? '' }
    assert.equal((await send(url, 'GET', path, { headers })).status, 304)
  }
})

test('a graceful stop ends the streams at once', async () => {
  const node = cluster.node(3)
  const events = eventsOf(node.url)
  await events.next()
  const startedMs = performance.now()
  const stopped = node.end('SIGTERM')
  for await (const _ of events) assert.ok(performance.now() - startedMs < drainMs)
  assert.equal(await stopped, 0)
})
