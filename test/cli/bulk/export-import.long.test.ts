import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { after, before, test } from 'node:test'
import { AnnealClient, type NewSibling } from '../../../client/index.ts'
import { collectionMembersMax } from '../../../core/limits.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { runAnneal, spawnAnneal } from '../../processes/harness/run-anneal.ts'

let cluster: ClusterProcess
let client: AnnealClient
let env: Record<string, string>

before(async () => {
  cluster = await ClusterProcess.start()
  client = new AnnealClient({ nodes: cluster.urls })
  env = { ANNEAL_NODE: cluster.urls.join() }
})

after(() => cluster?.stop())

async function anneal(line: string, stdin: Buffer | string = '') {
  const run = await runAnneal(line.split(' '), { env, stdin: Buffer.from(stdin) })
  return { ...run, stdout: run.stdout.toString() }
}

/** The keys of an export, without what an import changes. */
function contentOf(exported: string): Map<string, string[]> {
  const lines: { key: string; siblings: { lastModified: string }[] }[] = exported
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  return new Map(
    lines.map(({ key, siblings }) => [
      key,
      siblings.map(({ lastModified, ...rest }) => JSON.stringify(rest)).sort()
    ])
  )
}

const numbered = (bucket: string, length: number) =>
  Array.from(
    { length },
    (_, i) => `{"bucket":"${bucket}","key":"k${i}","siblings":[{"text":"a"},{"text":"b"}]}\n`
  )

test('an export and two imports copy every key, sibling, header and expiry', async () => {
  const keys = [
    '.',
    '..',
    'a/b?c#%',
    'line\nfeed\r',
    '\0',
    '\ufeffbom',
    '\u2028🦕',
    '__proto__',
    'k'.repeat(1024)
  ]
  const siblings: NewSibling[] = [
    {
      value: randomBytes(256),
      contentType: 'image/png',
      meta: { place: 'Zürich' },
      expires: '2099-01-31T12:00:00.123Z'
    },
    { value: '' },
    { value: '' }
  ]
  await client.batch(keys.map((key) => ({ op: 'set', bucket: 'from', key, siblings })))
  const twice = randomBytes(1024 * 1024)
  for (const value of [twice, randomBytes(1024 * 1024), twice])
    await client.put('from', 'large', value)
  await client.put('from', 'deleted', 'x')
  await client.delete('from', 'deleted')
  await client.setBucket('to', { ttl: 3600 })
  const { stdout: exported, stderr } = await anneal('export from')
  assert.equal(stderr, 'anneal: exported 10 keys of from\n')
  assert.deepEqual(
    [...contentOf(exported).values()].map(({ length }) => length),
    Array(10).fill(3)
  )
  const imported = { exitCode: 0, stdout: 'imported 10 lines\n', stderr: '' }
  for (const _ of [1, 2]) assert.deepEqual(await anneal('import --into to', exported), imported)
  await client.put('to', 'large', 'newer', { context: (await client.head('to', 'large')).context })
  assert.match(
    (await anneal('import --into to --if-absent', exported)).stdout,
    /imported 0 lines, skipped 10 /
  )
  await client.delete('to', 'large')
  assert.match(
    (await anneal('import --into to --if-absent', exported)).stdout,
    /imported 1 line, skipped 9 /
  )
  assert.deepEqual(contentOf((await anneal('export to')).stdout), contentOf(exported))
  assert.deepEqual(
    JSON.parse((await anneal('ls to --json')).stdout).keys.sort(),
    [...keys, 'large'].sort()
  )
  assert.deepEqual((await anneal('ls to --prefix line')).stdout, 'line\\u{a}feed\\u{d}\n')
  assert.equal(JSON.parse((await anneal('ls to --limit 9 --json')).stdout).more, true)
})

test('an export that is cut short anywhere fails the import, and that of an empty bucket does not', async () => {
  await anneal('import', numbered('cut', 3).join(''))
  const { stdout } = await anneal('export cut')
  for (const length of [
    0,
    10,
    stdout.indexOf('\n'),
    stdout.lastIndexOf('{"bucket"'),
    stdout.length - 2
  ]) {
    assert.equal((await anneal('import', stdout.slice(0, length))).exitCode, 1, `${length} bytes`)
  }
  assert.equal(
    (await anneal('import --partial', stdout.slice(0, stdout.indexOf('\n')))).exitCode,
    0
  )
  const empty = await anneal('export empty --allow-empty')
  assert.equal((await anneal('import', empty.stdout)).exitCode, 0)
})

test('bad lines are named by number, and the others are imported in order', async () => {
  const lines = [
    '{"key":"k","text":"first"}\r',
    '',
    '{"key":"k",',
    '{"key":"k","base64":"not base64!"}',
    '{"key":"k","text":"x","ttl":5}',
    '{"key":"","text":"x"}',
    '{"key":"\xff","text":"x"}',
    '{"key":"k","text":"x","expires":"tomorrow"}',
    `{"key":"k","text":"${'x'.repeat(5_000_000)}"}`,
    JSON.stringify({ key: 'k', siblings: Array(65).fill({ text: '' }) }),
    '{"key":"k","text":"last"}',
    '{"key":"k","text":"old","expires":"2001-01-01T00:00:00Z"}'
  ]
  const { exitCode, stdout, stderr } = await anneal(
    'import --into bad',
    Buffer.from(lines.join('\n'), 'latin1')
  )
  assert.deepEqual(
    [exitCode, stdout],
    [
      1,
      'imported 2 lines, skipped 1 that had expired (--revive imports them), skipped 8 bad lines\n'
    ],
    stderr
  )
  const named = [...stderr.matchAll(/^anneal: line (\d+): /gm)].map(([, number]) => Number(number))
  assert.deepEqual(
    named.sort((a, b) => a - b),
    [3, 4, 5, 6, 7, 8, 9, 10]
  )
  assert.match(stderr, /line 9: it has a value that is too large for the cluster/)
  assert.equal((await anneal('get bad k')).stdout, 'last')
})

test('an import revives expired values on request', async () => {
  const line = Buffer.from('{"key":"k","text":"old","expires":"2001-01-01T00:00:00Z"}')
  const { stdout } = await anneal('import --into revived --revive 1h', line)
  assert.equal(stdout, 'imported 1 line, found 1 expired value to revive\n')
  assert.equal((await anneal('get revived k')).stdout, 'old')
})

test('an import names each line that it would change, and stores nothing of it', async () => {
  await client.setBucket('latest', { type: 'lww' })
  await client.setBucket('single', { type: 'consistent' })
  await client.setBucket('annotated', { type: 'crdt' })
  await client.patch('annotated', 'k', [{ op: 'increment', path: '/n' }])
  const document = JSON.parse((await anneal('export annotated')).stdout)
  await client.delete('annotated', 'k')
  const contentType = 'application/vnd.anneal.set+json'
  const members = Array.from({ length: collectionMembersMax + 1 }, (_, i) => String(i))
  const siblings = [{ text: 'a' }, { text: 'b' }]
  const lines = [
    { bucket: 'latest', siblings },
    { bucket: 'single', siblings },
    { bucket: 'single', contentType, text: JSON.stringify(members) },
    { bucket: 'single', contentType, text: '{}' },
    { bucket: 'single', text: 'a', meta: { name: '\ud800' } },
    { bucket: 'annotated', siblings: [{ ...document.siblings[0], meta: { name: 'a' } }] },
    { bucket: 'parts', siblings: [{ text: 'a' }, { text: 'b'.repeat(2_000_000) }] }
  ]
  const input = lines.map((line) => JSON.stringify({ ...line, key: 'k' })).join('\n')
  const { exitCode, stderr } = await anneal('import', input)
  assert.deepEqual(
    stderr.match(/line \d+/g)?.sort(),
    lines.map((_, i) => `line ${i + 1}`)
  )
  assert.equal(exitCode, 1)
  for (const { bucket } of lines) assert.equal((await anneal(`ls ${bucket}`)).stdout, '', bucket)
})

test('an import gives an empty bucket the exported type, and drops no bucket for it', async () => {
  await client.setBucket('typed', { type: 'lww' })
  await client.put('typed', 'k', 'v')
  await client.put('occupied', 'own', 'stays')
  const { stdout: exported } = await anneal('export typed')
  assert.equal((await anneal('import --into vacant', exported)).stderr, '')
  assert.equal((await client.bucket('vacant')).type, 'lww')
  const { exitCode, stderr } = await anneal('import --into occupied', exported)
  assert.match(stderr, /keeps the type siblings because it has keys/)
  assert.equal(exitCode, 0)
  assert.equal((await anneal('ls occupied')).stdout, 'k\nown\n')
})

test('an import writes no consistent key to a bucket of another type', async () => {
  await client.put('taken', 'own', 'stays')
  const line = '{"bucket":"taken","type":"consistent","key":"k","text":"v"}'
  const { exitCode, stderr } = await anneal('import', line)
  assert.match(stderr, /keeps the type siblings because it has keys/)
  assert.equal(exitCode, 1)
  assert.equal((await anneal('ls taken')).stdout, 'own\n')
})

test('an export of documents is imported with the types of its fields', async () => {
  await client.setBucket('documents', { type: 'crdt' })
  const operations = [{ op: 'increment', path: '/n', by: 2 }] as const
  await client.patch('documents', 'k', operations)
  const { stdout: exported } = await anneal('export documents')
  assert.equal((await anneal('import --into documents-copy', exported)).exitCode, 0)
  await client.patch('documents-copy', 'k', operations)
  assert.deepEqual(JSON.parse((await anneal('get documents-copy k')).stdout), { n: 4 })
})

for (const type of ['siblings', 'consistent']) {
  test(`an import fails if its ${type} bucket is dropped meanwhile`, async () => {
    const bucket = `dropped-${type}`
    const line = (key: string) => `${JSON.stringify({ bucket, type, key, text: 'v' })}\n`
    const child = spawnAnneal(['import'], env)
    const closed = once(child, 'close')
    // A key that is repeated makes the import send the earlier lines, and wait for them.
    child.stdin.write(line('a') + line('a') + line('b') + line('b'))
    await cluster
      .node(2)
      .until('has a key', async () => (await client.get(bucket, 'b')).kind !== 'missing')
    await client.dropBucket(bucket)
    child.stdin.end()
    assert.deepEqual(await closed, [1, null])
    if (type === 'consistent') assert.deepEqual((await client.list(bucket)).keys, [])
  })
}

test('an export and a listing fail if their bucket is dropped meanwhile', async () => {
  const text = 'x'.repeat(1000)
  const lines = Array.from({ length: 2100 }, (_, i) => JSON.stringify({ key: `k${i}`, text }))
  const imported = await anneal('import --into going', lines.join('\n'))
  assert.equal(imported.exitCode, 0, imported.stderr)
  const { cursor } = await client.list('going', { limit: 1 })
  const child = spawnAnneal(['export', 'going'], env)
  const closed = once(child, 'close')
  let exported = ''
  // A busy node shortens pages. Even so, the pages before the last exceed the pipe, and the export waits for the drop.
  for await (const chunk of child.stdout) {
    if (exported === '') await client.dropBucket('going')
    exported += chunk
  }
  assert.deepEqual(await closed, [1, null], `the export has ${exported.length} characters`)
  assert.doesNotMatch(exported, /"more":false/)
  await assert.rejects(client.list('going', { cursor: cursor ?? '' }), { code: 'cursor_expired' })
})

// This test comes last, because it leaves a node dead.
test('an import goes on when its node is killed', async () => {
  const lines = numbered('killed', 3000)
  const child = spawnAnneal(['import'], env)
  const closed = once(child, 'close')
  child.stdin.write(lines.slice(0, 2000).join(''))
  await cluster
    .node(2)
    .until('has a key', async () => (await client.get('killed', 'k1')).kind !== 'missing')
  await cluster.node(1).end('SIGKILL')
  child.stdin.end(lines.slice(2000).join(''))
  assert.deepEqual(await closed, [0, null])
  const counts = [...contentOf((await anneal('export killed')).stdout).values()].map(
    ({ length }) => length
  )
  assert.deepEqual(counts, Array(3000).fill(2))
})
