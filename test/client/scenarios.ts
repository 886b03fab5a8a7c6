/** What every client must do. Each scenario gets a connected client and a bucket of its own. */
import assert from 'node:assert/strict'
import { type EventEmitter, once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { AnnealClient } from '../../client/index.ts'
import { startCuttingProxy } from '../processes/harness/cutting-proxy.ts'
import { rootToken } from '../processes/harness/root-token.ts'
import { jsonOf, send } from '../support/http-request.ts'
import type { Ask } from './adapters.ts'

export interface Stage {
  readonly ask: Ask
  readonly bucket: string
  /** A node of the cluster. */
  readonly url: string
  /** A server that fails as its path says, such as `/reset`. `faulty-node.ts` has the list. */
  readonly faulty: string
  /** Emits `request` with the socket of each request that `/frozen` holds. */
  readonly frozen: EventEmitter
  /** The same server behind TLS, and the file of its authority. */
  readonly secure: { readonly url: string; readonly caFile: string }
}

export const has = assert.partialDeepStrictEqual
const refused = (error: string) => ({ error, mayBeApplied: false })
const token = rootToken

/** Starts a proxy that runs `before` ahead of the first batch. That batch takes effect, and reports that it has failed. */
async function startBatchSpoiler(node: string, before: () => Promise<unknown>) {
  let batches = 0
  const server = createServer(async (request, response) => {
    const { method = '', url = '' } = request
    const sent = { headers: request.headers as Record<string, string>, body: await buffer(request) }
    const isFirstBatch = method === 'POST' && batches++ === 0
    if (isFirstBatch) await before()
    const answer = await send(node, method, url, sent)
    if (!isFirstBatch) return void response.writeHead(answer.status).end(answer.body)
    const { results } = jsonOf<{ results: object[] }>(answer)
    response.end(JSON.stringify({ results: results.map(() => ({ status: 504, code: 'timeout' })) }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    batches: () => batches,
    [Symbol.dispose]: () => server.close().closeAllConnections()
  }
}

export const scenarios: Record<string, (stage: Stage) => Promise<void>> = {
  async 'a context replaces what was read, and a blind write makes siblings'({ ask, bucket }) {
    const at = [bucket, 'k']
    has(await ask('get', at), { kind: 'missing', deleted: false })
    const { context } = await ask('put', [...at, 'old'])
    await ask('put', [...at, 'a'], { context })
    has(await ask('get', at), { kind: 'value', value: 'a' })
    await ask('put', [...at, 'b'])
    const both = await ask('get', at)
    assert.deepEqual([both.kind, both.siblings.length, both.value], ['siblings', 2, undefined])
    has(await ask('head', at), { kind: 'siblings' })
    await ask('append', [...at, 'c'])
    has(await ask('get', at), { kind: 'value', value: 'abc' })
    await ask('delete', at)
    has(await ask('head', at), { kind: 'missing', deleted: true })
  },

  async 'any key and any bytes come back unchanged'({ ask, bucket }) {
    const keys = [' ', '%', '%2F', '+&=?#', '...', '../x', '/', 'a\n\0', 'k/touch', 'ü\u2028', '🦕']
    const value = String.fromCharCode(...Array(256).keys())
    for (const key of keys) await ask('put', [bucket, key, value], { meta: { place: 'Zürich' } })
    assert.deepEqual(await ask('keys', [bucket]), keys)
    assert.deepEqual(await ask('keys', [bucket], { prefix: '+&' }), ['+&=?#'])
    for (const key of keys)
      has(await ask('get', [bucket, key]), { value, meta: { place: 'Zürich' } })
    for (const key of ['', '\ud800']) has(await ask('delete', [bucket, key]), refused('bad_key'))
    has(await ask('put', [bucket, 'k', ''], { meta: { a: 'x\r\nb: y' } }), refused('bad_parameter'))
    has(await ask('get_range', [bucket, '/', 97, 100]), { value: 'abc', start: 97, size: 256 })
  },

  async 'a batch has a result for each operation'({ ask, bucket }) {
    const [put, got, missing, failed] = await ask('batch', [
      ['put', bucket, '..', 'dots'],
      ['get', bucket, '..'],
      ['get', bucket, 'none'],
      ['increment', bucket, 'n']
    ])
    has(got, { value: 'dots', etag: put.etag })
    has([missing, failed], [{ kind: 'missing' }, { error: 'wrong_type' }])
  },

  async 'a listing has a range, a direction and a limit'({ ask, bucket }) {
    await ask(
      'batch',
      ['a/1', 'a/2', 'a/3', 'b/1'].map((key) => ['put', bucket, key, key])
    )
    assert.deepEqual(await ask('keys', [bucket], { start: 'a/2', end: 'b/1' }), ['a/2', 'a/3'])
    const last = await ask('items', [bucket], { prefix: 'a/', reverse: true, limit: 2 })
    assert.deepEqual(
      last.map(({ value }: { value: string }) => value),
      ['a/3', 'a/2']
    )
  },

  async 'the details of a listing are those of a head, and count siblings'({ ask, bucket }) {
    const meta = { place: 'Zürich' }
    const { etag } = await ask('put', [bucket, 'a', 'x'.repeat(5000)], { meta, ttl: 3600 })
    for (const value of ['one', 'other']) await ask('put', [bucket, 'b', value])
    const [single, several] = await ask('details', [bucket])
    has(await ask('head', [bucket, 'a']), { size: 5000, etag, meta, context: single.context })
    has(single, { key: 'a', size: 5000, etag, meta, siblings: 1 })
    assert.ok(Date.parse(single.expires) > Date.now())
    has(several, { key: 'b', size: 8, siblings: 2, expires: null })
    await ask('put', [bucket, 'b', 'merged'], { context: several.context })
    const [last, ...more] = await ask('details', [bucket], { reverse: true, limit: 1 })
    has(last, { key: 'b', size: 6, siblings: 1 })
    assert.deepEqual(more, [])
  },

  async 'a delete by prefix deletes keys that are not UTF-8'({ ask, bucket, url }) {
    const rival = new AnnealClient({ nodes: [url], token, timeoutMs: 60_000 })
    await rival.setBucket(bucket, { type: 'consistent' })
    const keys = ['raw:\udc90a', 'raw:é', 'raw:\udcff', 'rest']
    await rival.batch(keys.map((key) => ({ op: 'put', bucket, key, value: 'x' })))
    const total = { deleted: 3, spared: 0 }
    assert.deepEqual(await ask('delete_prefix', [bucket, 'raw:']), [total, total])
    assert.deepEqual(await ask('keys', [bucket]), ['rest'])
  },

  async 'a delete by prefix repeats what has failed, and spares a later write'(stage) {
    const { ask, url } = stage
    const rival = new AnnealClient({ nodes: [url], token, timeoutMs: 60_000 })
    for (const type of ['siblings', 'lww', 'crdt', 'consistent'] as const) {
      const bucket = `${stage.bucket}-${type}`
      await rival.setBucket(bucket, { type })
      const write = (key: string, value: string) =>
        type === 'crdt'
          ? rival.patch(bucket, key, [{ op: 'set', path: '/a', value }], { w: 'all' })
          : rival.put(bucket, key, value, { w: 'all' })
      for (const key of ['ada', 'ada/1', 'ada/2', 'ada/3', 'adam/1']) await write(key, 'old')
      using proxy = await startBatchSpoiler(url, () => write('ada/3', 'new'))
      await ask('connect', [proxy.url], { token })
      // The adapters return each report of progress, and then the result.
      const total = { deleted: 2, spared: 1 }
      assert.deepEqual(await ask('delete_prefix', [bucket, 'ada/']), [total, total])
      assert.equal(proxy.batches(), 2)
      await ask('connect', [url], { token })
      assert.deepEqual(await ask('keys', [bucket]), ['ada', 'ada/3', 'adam/1'])
      assert.match((await ask('get', [bucket, 'ada/3'])).value, /new/)
      assert.deepEqual(await ask('delete_prefix', [bucket, 'none/']), [{ deleted: 0, spared: 0 }])
      has(await ask('delete_prefix', [bucket, '']), refused('bad_parameter'))
    }
  },

  async 'a patch changes a document'({ ask, bucket }) {
    await ask('set_bucket', [bucket], { type: 'crdt' })
    const ops = [
      ['increment', ['items', 'a/b~'], 2],
      ['add', ['tags'], 'gift'],
      ['set', ['note'], null]
    ]
    const { document } = await ask('patch', [bucket, 'k', ops])
    assert.deepEqual(document, { items: { 'a/b~': 2 }, tags: ['gift'], note: null })
    has(await ask('put', [bucket, 'k', '']), refused('wrong_type'))
  },

  async 'a consistent key has conditions, increments and touches'({ ask, bucket }) {
    await ask('set_bucket', [bucket], { type: 'consistent' })
    const at = [bucket, 'k']
    assert.equal(await ask('touch', at, { ttl: 3600 }), null)
    const { etag } = await ask('put', [...at, '1'], { if_none_match: '*' })
    has(await ask('put', [...at, '2'], { if_none_match: '*' }), refused('precondition_failed'))
    await ask('append', [...at, '0'])
    has(await ask('delete', at, { if_match: etag }), refused('precondition_failed'))
    has(await ask('increment', [...at, -3]), { value: '7', expires: null })
    assert.ok(Date.parse((await ask('touch', at, { ttl: 3600 })).expires) > Date.now())
    has(await ask('wait_for_change', [...at, etag], { wait: 30 }), { value: '7' })
  },

  async 'a claim is refused in a bucket that is not consistent'({ ask, bucket }) {
    const claim = { if_none_match: '*' }
    for (const type of ['siblings', 'lww']) {
      await ask('set_bucket', [bucket], { type })
      has(await ask('put', [bucket, 'k', 'v'], claim), refused('wrong_type'))
    }
    await ask('set_bucket', [bucket], { type: 'crdt' })
    has(await ask('patch', [bucket, 'k', [['set', ['a'], 1]]], claim), refused('wrong_type'))
    assert.deepEqual(await ask('keys', [bucket]), [])
  },

  async 'a lock excludes others, and its token grows'({ ask, bucket }) {
    const lock = () => ask('lock', [bucket, 'k'], { ttl: 3600 })
    has(await lock(), refused('wrong_type'))
    await ask('set_bucket', [bucket], { type: 'consistent' })
    const first = await lock()
    assert.deepEqual([await lock(), await ask('renew'), await ask('release')], [null, true, true])
    assert.ok(BigInt(await lock()) > BigInt(first))
    await ask('put', [bucket, 'k', 'a later holder'])
    assert.deepEqual([await ask('renew'), await ask('release')], [false, false])
    has(await ask('get', [bucket, 'k']), { value: 'a later holder' })
  },

  async 'a watch catches up although each connection carries one event'({ ask, bucket, url }) {
    const keys = [...'abcdefgh']
    for (const key of keys) await ask('put', [bucket, key, key], { w: 'all' })
    using proxy = await startCuttingProxy(url)
    await ask('connect', [proxy.url], { token })
    await ask('watch', [bucket])
    for (const key of keys) has(await ask('next'), { kind: 'put', key })
    has(await ask('next'), { kind: 'synced' })
  },

  async 'a drop removes keys and properties, and expires cursors'({ ask, bucket }) {
    has(await ask('set_bucket', [bucket], { type: 'lww', ttl: 3600 }), { type: 'lww', ttl: 3600 })
    assert.notEqual((await ask('put', [bucket, 'k', 'v'])).expires, null)
    has(await ask('put', [bucket, 'k', 'v'], { ttl: 0 }), { expires: null })
    await ask('watch', [bucket])
    await ask('next')
    const { cursor } = await ask('next')
    await ask('drop_bucket', [bucket])
    assert.deepEqual(await ask('keys', [bucket]), [])
    has(await ask('get_bucket', [bucket]), { type: 'siblings', ttl: null })
    await ask('watch', [bucket], { since: cursor })
    has(await ask('next'), refused('cursor_expired'))
  },

  async 'a call over the rate waits as Retry-After says, if it has the time'({ ask, bucket, url }) {
    const root = new AnnealClient({ nodes: [url], token })
    const limited = await root.createToken(bucket, { role: 'write', requestsPerSecond: 10 })
    const gets = (count: number) =>
      Array.from({ length: count }, (_, i) => ['get', bucket, `k${i}`])
    await ask('connect', [url], { token: limited.token })
    await ask('batch', gets(25))
    assert.equal((await ask('put', [bucket, 'k', 'v'])).error, undefined)
    await ask('batch', gets(900))
    has(await ask('put', [bucket, 'k', 'v']), refused('rate_limited'))
  },

  async 'a write goes to the next node only if it was certainly not applied'(stage) {
    const { ask, bucket, url, faulty } = stage
    const outcomes = {
      reset: 'unreachable',
      bare: 'unexplained',
      overloaded: 'overloaded',
      quorum_unavailable: 'quorum_unavailable',
      timeout: 'timeout',
      502: 'unexpected_answer',
      504: 'unexpected_answer',
      unapplied: null,
      not_ready: null,
      unstored: null
    }
    for (const [fault, error] of Object.entries(outcomes)) {
      await ask('connect', [`${faulty}/${fault}`, url], { token })
      const put = await ask('put', [bucket, fault, 'v'])
      if (error !== null) has(put, { error, mayBeApplied: true })
      assert.equal((await ask('put', [bucket, `after ${fault}`, 'v'])).error, undefined)
      await ask('connect', [`${faulty}/${fault}`, url], { token })
      has(await ask('get', [bucket, fault]), { kind: error === null ? 'value' : 'missing' })
    }
  },

  async 'every kind of read turns away from a node that cannot serve'(stage) {
    const { ask, bucket, url, faulty } = stage
    await ask('set_bucket', [bucket], { type: 'consistent' })
    await ask('put', [bucket, 'k', 'v'])
    for (const fault of ['quorum_unavailable', 'timeout', 'not_ready', '502', '503', '504']) {
      const first: Ask = async (...call) => {
        await ask('connect', [`${faulty}/${fault}`, url], { token })
        return ask(...call)
      }
      has(await first('get', [bucket, 'k']), { value: 'v' })
      has(await first('head', [bucket, 'k']), { kind: 'value' })
      assert.deepEqual(await first('keys', [bucket]), ['k'])
      has(await first('batch', [['get', bucket, 'k']]), [{ value: 'v' }])
      has(await first('wait_for_change', [bucket, 'k', null], { wait: 30 }), { value: 'v' })
      has(await first('get_bucket', [bucket]), { type: 'consistent' })
      assert.match(await first('lock', [bucket, 'lock'], { ttl: 3600 }), /^\d+$/)
      assert.equal(await ask('release'), true)
      await first('watch', [bucket], { prefix: 'k' })
      has(await ask('next'), { kind: 'put', key: 'k' })
    }
  },

  async 'a batch whose writes miss their quorum is not repeated, and the next goes elsewhere'(
    stage
  ) {
    const { ask, bucket, url, faulty } = stage
    await ask('connect', [`${faulty}/quorum_unavailable`, url], { token })
    has(await ask('batch', [['put', bucket, 'k', 'v']]), [{ error: 'quorum_unavailable' }])
    assert.equal((await ask('put', [bucket, 'other', 'v'])).error, undefined)
    assert.deepEqual(await ask('keys', [bucket]), ['other'])
  },

  async 'the bucket of a node that is cut off counts only if no other node answers'(stage) {
    const { ask, bucket, url, faulty } = stage
    await ask('set_bucket', [bucket], { type: 'lww' })
    await ask('connect', [`${faulty}/outdated`, url], { token })
    has(await ask('get_bucket', [bucket]), { type: 'lww' })
    await ask('connect', [`${faulty}/outdated`, `${faulty}/reset`], { token })
    has(await ask('get_bucket', [bucket]), { type: 'siblings' })
  },

  async 'a long wait takes several requests, so that it notices a frozen node'(stage) {
    const { ask, bucket, faulty } = stage
    await ask('connect', [`${faulty}/no_long_waits`], { token })
    assert.equal(await ask('wait_for_change', [bucket, 'k', null], { wait: 100 }), null)
  },

  async 'a wait that has lost its node continues for the time that is left'(stage) {
    const { ask, bucket, faulty } = stage
    await ask('connect', [`${faulty}/late_reset`, `${faulty}/short_waits`], { token })
    assert.equal(await ask('wait_for_change', [bucket, 'k', null], { wait: 30 }), null)
  },

  async 'a call that runs out of time names its limit'({ ask, bucket, faulty }) {
    await ask('connect', [`${faulty}/frozen`], { token, timeout: 0.5 })
    const late = await ask('put', [bucket, 'k', 'x'.repeat(100_000)])
    has(late, { error: 'unreachable', mayBeApplied: true })
    assert.match(late.message, /time limit of (500 ms.*timeoutMs|0\.5 s.*`timeout`)/)
    assert.doesNotMatch(late.message, /cannot be reached/)
  },

  async 'a cancelled call closes its connection, and the next call goes elsewhere'(stage) {
    const { ask, bucket, url, faulty, frozen } = stage
    await ask('connect', [`${faulty}/frozen`, url], { token })
    const arriving = once(frozen, 'request')
    // A blocking call cannot be cancelled.
    if (!(await ask('start_get', [bucket, 'k']))) return
    const closing = once((await arriving)[0], 'close')
    await ask('cancel')
    await closing
    assert.equal((await ask('put', [bucket, 'k', 'v'])).error, undefined)
  },

  async 'a wrong token and an untrusted certificate are refused'({ ask, bucket, url, secure }) {
    await ask('connect', [url], { token: 'wrong' })
    has(await ask('put', [bucket, 'k', 'v']), refused('unauthenticated'))
    await ask('connect', [`${secure.url}/not_ready`], { token })
    const untrusted = await ask('put', [bucket, 'k', 'v'])
    has(untrusted, refused('unreachable'))
    assert.match(untrusted.message, /not trusted.*ANNEAL_CACERT/)
    await ask('connect', [`${secure.url}/not_ready`], { token, ca_file: secure.caFile })
    has(await ask('put', [bucket, 'k', 'v']), refused('not_ready'))
  }
}
