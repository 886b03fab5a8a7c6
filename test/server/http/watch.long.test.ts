import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { createInterface } from 'node:readline'
import { after, before, describe, it } from 'node:test'
import { AnnealClient, type WatchEvent } from '../../../client/index.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { startCuttingProxy } from '../../processes/harness/cutting-proxy.ts'
import { bearer, rootToken } from '../../processes/harness/root-token.ts'
import { spawnAnneal } from '../../processes/harness/run-anneal.ts'

let cluster: ClusterProcess
let client: AnnealClient

before(async () => {
  cluster = await ClusterProcess.start({
    needsTokens: true,
    set: ['limits.maxInFlightRequests=16']
  })
  client = new AnnealClient({
    nodes: cluster.urls.toReversed(),
    token: rootToken,
    ringAware: false
  })
})
after(() => cluster.stop())

const get = (path: string, headers: Record<string, string> = {}) =>
  fetch(cluster.node(1).url + path, { headers: { ...bearer(rootToken), ...headers } })

async function untilWatchers(kind: 'key' | 'prefix', count: number): Promise<void> {
  const line = `anneal_watchers{kind="${kind}"} ${count}\n`
  await cluster
    .node(1)
    .until(line, async () => (await (await get('/metrics')).text()).includes(line))
}

async function take(events: AsyncIterator<WatchEvent>, isLast: (event: WatchEvent) => boolean) {
  const taken: WatchEvent[] = []
  for (let next = await events.next(); !next.done; next = await events.next()) {
    taken.push(next.value)
    if (isLast(next.value)) break
  }
  return taken
}

describe('a get with wait', () => {
  it('answers like a get once the key differs, and with 304 otherwise', async () => {
    const absent = await get('/kv/wait/k?wait=1', { 'if-none-match': '*' })
    assert.equal(absent.status, 304)
    const created = get('/kv/wait/k?wait=60', { 'if-none-match': '*' })
    await untilWatchers('key', 1)
    const { etag } = await client.put('wait', 'k', 'one')
    assert.equal(await (await created).text(), 'one')
    const same = await get('/kv/wait/k?wait=1', { 'if-none-match': `"${etag}"` })
    assert.deepEqual([same.status, same.headers.get('etag')], [304, `"${etag}"`])
    const deleted = client.waitForChange('wait', 'k', etag)
    await client.delete('wait', 'k')
    assert.equal((await deleted)?.kind, 'missing')
  })

  it('holds no admission slot', async () => {
    const keys = Array.from({ length: 100 }, (_, i) => `/kv/many/${i % 2}?wait=60`)
    const waiting = keys.map((path) => get(path, { 'if-none-match': '*' }))
    await untilWatchers('key', keys.length)
    assert.equal((await get('/kv/many/other')).status, 404)
    for (const key of ['0', '1']) await client.put('many', key, 'x')
    const statuses = (await Promise.all(waiting)).map(({ status }) => status)
    assert.deepEqual(new Set(statuses), new Set([200]))
  })
})

describe('a stream', () => {
  it('refuses a forged cursor before it begins', async () => {
    assert.equal((await get('/watch/b', { 'last-event-id': 'AAAA' })).status, 400)
  })

  it('ends when its token is revoked', async () => {
    const body = JSON.stringify({ name: 'watcher', role: 'read', buckets: ['b'] })
    const headers = { ...bearer(rootToken), 'content-type': 'application/json' }
    const tokens = `${cluster.node(1).url}/admin/tokens`
    const created = await fetch(tokens, { method: 'POST', headers, body })
    const { token } = (await created.json()) as { token: string }
    assert.equal((await get('/watch/other', bearer(token))).status, 403)
    const stream = await get('/watch/b', bearer(token))
    await fetch(`${tokens}/watcher`, { method: 'DELETE', headers: bearer(rootToken) })
    assert.match(await stream.text(), /event: synced\n.*event: error\n.*unauthenticated/s)
  })

  it('disconnects a client that does not read', async () => {
    const { hostname, port } = new URL(cluster.node(1).url)
    const socket = connect(Number(port), hostname).pause()
    socket.on('error', () => {})
    const headers = `Host: ${hostname}\r\nAuthorization: Bearer ${rootToken}`
    socket.write(`GET /watch/slow?values=true HTTP/1.1\r\n${headers}\r\n\r\n`)
    await untilWatchers('prefix', 1)
    for (let i = 0; i < 24; i++) await client.put('slow', `k${i}`, new Uint8Array(512 * 1024))
    await untilWatchers('prefix', 0)
    await once(socket.resume(), 'close')
  })

  it('is followed by `anneal watch` through cuts, even one before the first event', async (t) => {
    for (const key of ['a', 'b']) await client.put('cut', key, 'x', { w: 'all' })
    using proxy = await startCuttingProxy(cluster.node(1).url)
    const child = spawnAnneal(['watch', 'cut', '--node', proxy.url], { ANNEAL_TOKEN: rootToken })
    t.after(() => child.kill('SIGKILL'))
    const lines: string[] = []
    for await (const line of createInterface({ input: child.stdout })) {
      if (lines.push(line) === 3) break
    }
    assert.deepEqual(lines, ['put\ta', 'put\tb', 'synced'])
  })

  it('continues on another node after its node is killed', async () => {
    await client.put('orders', 'old', 'x')
    const watcher = new AnnealClient({ nodes: cluster.urls, token: rootToken })
    const events = watcher.watch('orders', { values: true })
    const [first] = await take(events, ({ type }) => type === 'synced')
    assert.ok(first?.type === 'put')
    assert.equal(Buffer.from(first.siblings[0]?.value ?? []).toString(), 'x')
    await cluster.node(1).end('SIGKILL')
    await client.delete('orders', 'old')
    await client.put('orders', 'new', 'y')
    const missed = await take(events, ({ type }) => type === 'synced')
    const names = missed.map((event) => ('key' in event ? `${event.type} ${event.key}` : 'synced'))
    assert.deepEqual(names, ['put new', 'delete old', 'synced'])
    await events.return()
    await cluster.node(1).start()
    await cluster.settled()
  })

  it('does not hold up a stopping node', async () => {
    const stream = await get('/watch/b')
    const waiting = get('/kv/b/never?wait=600', { 'if-none-match': '*' })
    await untilWatchers('key', 1)
    const ended = cluster.node(1).end('SIGTERM')
    assert.match(await stream.text(), /event: error\n.*is stopping/)
    assert.equal((await waiting).status, 503)
    assert.equal(await ended, 0)
  })
})
