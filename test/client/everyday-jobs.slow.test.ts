/** Listings with details, deletes by prefix, uploads and pages, through the client and the command line. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { after, before, test } from 'node:test'
import { AnnealClient, type BucketProperties } from '../../client/index.ts'
import { run, type Surroundings } from '../cli/fake-terminal.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'

let cluster: ClusterProcess
let client: AnnealClient

before(async () => {
  // With four nodes, some details come from a peer.
  cluster = await ClusterProcess.start({ nodes: 4 })
  client = new AnnealClient({ nodes: cluster.urls })
})
after(() => cluster?.stop())

const anneal = (args: string[], around: Surroundings = {}) =>
  run(args, { env: { ANNEAL_NODE: cluster.urls.join() }, ...around })
const keysOf = (bucket: string) => Array.fromAsync(client.keys(bucket))
const toSeconds = (time: string | null) => time?.replace(/\.\d+Z/, '.000Z') ?? null

async function write(type: BucketProperties['type'], bucket: string, key: string, value: string) {
  if (type === 'crdt')
    await client.patch(bucket, key, [{ op: 'set', path: `/${value.slice(0, 3)}`, value }], {
      w: 'all'
    })
  else
    await client.put(bucket, key, value, {
      w: 'all',
      contentType: 'text/x-a',
      meta: { place: 'Zürich' },
      ttlSeconds: key.length === 1 ? 0 : 600
    })
}

for (const type of ['siblings', 'lww', 'crdt', 'consistent'] as const) {
  test(`the details of a ${type} bucket are those of HEAD`, async () => {
    const bucket = `details-${type}`
    await client.setBucket(bucket, { type })
    const sizes = { e: 0, gone: 5, large: 300_000, medium: 5000, small: 100 }
    for (const [key, size] of Object.entries(sizes))
      await write(type, bucket, key, 'x'.repeat(size) || (type === 'crdt' ? 'y' : ''))
    await client.delete(bucket, 'gone', { w: 'all' })
    for (const url of cluster.urls) {
      const listed = await Array.fromAsync(
        new AnnealClient({ nodes: [url], ringAware: false }).details(bucket)
      )
      assert.deepEqual(
        listed.map(({ key }) => key),
        ['e', 'large', 'medium', 'small']
      )
      for (const { key, siblings, context, ...details } of listed) {
        const head = await client.head(bucket, key)
        assert.ok(head.kind === 'value')
        const { kind: _, context: contextOfHead, ...expected } = head
        const isLargeDocument = type === 'crdt' && head.size > 4096
        assert.deepEqual(
          {
            ...details,
            lastModified: toSeconds(details.lastModified),
            expires: toSeconds(details.expires)
          },
          { ...expected, size: isLargeDocument ? null : head.size }
        )
        assert.equal(siblings, 1)
        if (!isLargeDocument) assert.equal(context, contextOfHead)
      }
    }
  })

  test(`a delete by prefix spares a key of a ${type} bucket that is written after it was listed`, async (t) => {
    const bucket = `delete-${type}`
    await client.setBucket(bucket, { type })
    for (const key of ['ada', 'ada/1', 'ada/2', 'ada/3', 'adam/1'])
      await write(type, bucket, key, key === 'ada/3' ? 'old'.repeat(3000) : 'old')
    const deleter = new AnnealClient({ nodes: cluster.urls })
    const batch = deleter.batch.bind(deleter)
    let attempts = 0
    t.mock.method(deleter, 'batch', async (...args: Parameters<typeof batch>) => {
      if (attempts++ > 0) return batch(...args)
      await write(type, bucket, 'ada/2', 'new')
      // The first attempt takes effect, and reports that it has failed.
      return (await batch(...args)).map(() => ({ status: 504, code: 'timeout' }))
    })
    const progress: object[] = []
    const result = await deleter.deletePrefix(bucket, 'ada/', {
      onProgress: (one) => progress.push(one)
    })
    assert.deepEqual([result, progress, attempts], [{ deleted: 2, spared: 1 }, [result], 2])
    assert.deepEqual(await keysOf(bucket), ['ada', 'ada/2', 'adam/1'])
    const left = await client.get(bucket, 'ada/2')
    assert.equal(
      left.kind === 'value' && left.text(),
      type === 'crdt' ? '{"new":"new","old":"old"}' : 'new'
    )
    assert.deepEqual(await client.deletePrefix(bucket, 'ada/'), { deleted: 1, spared: 0 })
    await assert.rejects(client.deletePrefix(bucket, ''), { code: 'bad_parameter' })
  })
}

test('siblings are counted, and their context replaces them all', async () => {
  await client.put('several', 'k', 'x'.repeat(5000), { ttlSeconds: 60, w: 'all' })
  await client.put('several', 'k', 'abc', { contentType: 'text/plain', w: 'all' })
  const [details] = await Array.fromAsync(client.details('several'))
  assert.partialDeepStrictEqual(details, {
    size: 5003,
    siblings: 2,
    contentType: 'text/plain',
    expires: null
  })
  const head = await fetch(`${cluster.urls[0]}/kv/several/k`, { method: 'HEAD' })
  assert.equal(head.headers.get('etag'), `"${details?.etag}"`)
  await client.put('several', 'k', 'one', { context: details?.context })
  assert.partialDeepStrictEqual(await client.head('several', 'k'), { kind: 'value', size: 3 })
  await assert.rejects(client.list('several', { values: true, details: true }), {
    code: 'bad_parameter'
  })
  const [refused] = await client.batch([
    { op: 'delete', bucket: 'several', key: 'k', onlySeen: true }
  ])
  assert.equal(refused?.code, 'bad_body')
})

test('a put takes an ArrayBuffer, and a Blob with its type', async () => {
  const bytes = new Uint8Array(randomBytes(100))
  await client.put('uploads', 'buffer', bytes.buffer)
  await client.put('uploads', 'blob', new Blob([bytes], { type: 'image/png' }))
  await client.put('uploads', 'typed', new Blob([bytes], { type: 'image/png' }), {
    contentType: 'a/b'
  })
  const items = await Array.fromAsync(client.items('uploads'))
  assert.deepEqual(
    items.map(({ siblings: [{ value, contentType }] }) => [value, contentType]),
    ['image/png', 'application/octet-stream', 'a/b'].map((type) => [bytes, type])
  )
})

test("a handle's put returns the ETag, and its pages follow a cursor", async () => {
  const handles = [
    client.consistentBucket<number>('pages-c'),
    client.lwwBucket<number>('pages-l'),
    client.siblingsBucket<number>('pages-s', { resolve: (values) => Math.max(...values) })
  ]
  for (const handle of handles) {
    for (const n of [1, 2, 3, 4, 5]) {
      const etag = await handle.put(`k${n}`, n)
      assert.partialDeepStrictEqual(await client.head(handle.name, `k${n}`), { etag })
    }
    await client.put(handle.name, 'k1x', 'no JSON')
    const pages: number[][] = []
    let cursor: string | null = null
    do {
      const page: { entries: readonly { value: number }[]; cursor: string | null } =
        await handle.page({ limit: 2, cursor, onInvalid() {} })
      pages.push(page.entries.map(({ value }) => value))
      cursor = page.cursor
    } while (cursor !== null)
    assert.deepEqual(pages, [[1, 2], [3, 4], [5]])
    assert.deepEqual(await handle.deletePrefix('k'), { deleted: 6, spared: 0 })
  }
})

test('ls gives a pipe the names as they are', async () => {
  const names = ['a\tb', 'a\u00adb\u200b ', 'می\u200cخواهم', '👩\u200d💻']
  for (const name of names) await client.put('names', name, 'v', { contentType: 'text/plain; a=b' })
  assert.deepEqual(await anneal(['ls', 'names']), {
    exitCode: 0,
    stdout: `${names.join('\n')}\n`,
    stderr: ''
  })
  const onTerminal = await anneal(['ls', 'names'], { isInteractive: true })
  assert.equal(onTerminal.stdout, `a\\u{9}b\na\\u{ad}b\\u{200b} \n${names[2]}\n${names[3]}\n`)
  const long = await anneal(['ls', 'names', '--long', '--prefix', '👩'])
  assert.match(long.stdout, /^1\t\d{4}-\S+Z\tnever\t1\t\w+\ttext\/plain; a=b\t👩\u200d💻\n$/u)
  const { details } = JSON.parse(
    (await anneal(['ls', 'names', '-l', '--limit', '1', '--json'])).stdout
  )
  assert.partialDeepStrictEqual(details, [{ key: 'a\tb', size: 1, meta: {}, siblings: 1 }])
  await client.put('names', 'x\ny', 'v')
  const broken = await anneal(['ls', 'names', '--prefix', 'x'])
  assert.equal(broken.stdout, 'x\\u{a}y\n')
  assert.match(broken.stderr, /escaped in 1 key; --json/)
})

test('delete --prefix asks first, and a dry run deletes nothing', async () => {
  const all = ['ada/1', 'ada/2', 'bob/1']
  for (const key of all) await client.put('cli', key, 'v')
  const remove = (args: string[], around?: Surroundings) =>
    anneal(['delete', 'cli', ...args], around)
  for (const args of [
    [],
    ['--prefix', '', '-y'],
    ['--prefix', '--yes'],
    ['--prefix', 'a'],
    ['ada/1', '--dry-run'],
    ['ada/1', '--prefix', 'a', '-y'],
    ['--prefix', 'a', '-y', '--blind']
  ])
    assert.equal((await remove(args)).exitCode, 2, args.join(' '))
  assert.equal((await remove(['--prefix', 'ada/'], { typed: 'n\n' })).exitCode, 1)
  const dry = await remove(['--prefix', 'ada/', '--dry-run', '--yes'])
  assert.equal(dry.stdout, 'ada/1\nada/2\n')
  assert.match(dry.stderr, /would delete 2 keys with 2 bytes/)
  assert.deepEqual(await keysOf('cli'), all)
  const done = await remove(['--prefix', 'ada/'], { typed: 'y\n', stderrIsInteractive: true })
  assert.equal(done.stdout, 'deleted 2 keys of cli that start with "ada/"\n')
  assert.match(done.stderr, /Delete all keys of cli.*2 keys deleted/s)
  assert.deepEqual(await keysOf('cli'), ['bob/1'])
})

test('a URL that is not encoded gets advice', async () => {
  for (const target of ['/kv/b?prefix=Zü', '/kv/b/Zü', '/kv/b/a b']) {
    const { port, hostname } = new URL(cluster.urls[0] ?? '')
    const socket = connect(Number(port), hostname)
    socket.write(`GET ${target} HTTP/1.1\r\nHost: localhost\r\n\r\n`)
    assert.match(await text(socket), /^HTTP\/1.1 400.*percent-encode.*%C3%BC/s)
  }
})
