import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { runAnneal } from '../processes/harness/run-anneal.ts'
import { type Outcome, run } from './fake-terminal.ts'

let cluster: ClusterProcess
let n1: string
let n2: string

before(async () => {
  cluster = await ClusterProcess.start()
  ;[n1 = '', n2 = ''] = cluster.urls
})

after(() => cluster?.stop())

/** Runs a command in this process, which is much faster than spawning one. */
function anneal(url: string, ...args: readonly string[]): Promise<Outcome> {
  return run(args, { env: { ANNEAL_NODE: url } })
}

function json({ stdout, stderr }: Outcome): Readonly<Record<string, unknown>> {
  assert.equal(stderr, '', 'with --json only errors go to stderr')
  return JSON.parse(stdout)
}

function lengthOf(list: unknown): number {
  return Array.isArray(list) ? list.length : -1
}

test('put, get and delete round-trip a value byte for byte', async () => {
  const value = randomBytes(100_000)
  const stored = await runAnneal(['put', 'cli', 'bin/ary', '-', '--node', n1], { stdin: value })
  assert.deepEqual([stored.exitCode, stored.stderr], [0, ''])
  assert.match(stored.stdout.toString(), /100,000 bytes.*cli\/bin\/ary/)
  const got = await runAnneal(['get', 'cli', 'bin/ary'], { env: { ANNEAL_NODE: n2 } })
  assert.equal(got.exitCode, 0)
  assert.deepEqual(got.stdout, value)

  const replaced = json(await anneal(n2, 'put', 'cli', 'bin/ary', 'text', '--json'))
  assert.match(String(replaced['context']), /^[\w-]+$/)
  assert.equal((await anneal(n1, 'get', 'cli', 'bin/ary')).stdout, 'text')
  assert.equal((await anneal(n1, 'delete', 'cli', 'bin/ary')).exitCode, 0)
  const gone = await anneal(n2, 'get', 'cli', 'bin/ary')
  assert.equal(gone.exitCode, 1)
  assert.equal(gone.stdout.length, 0)
  assert.match(gone.stderr, /deleted/)
  const document = json(await anneal(n2, 'get', 'cli', 'bin/ary', '--json'))
  assert.equal(document['found'], false)
  assert.equal(document['deleted'], true)
})

test('get lists siblings and the next put resolves them', async () => {
  await anneal(n1, 'put', 'cli', 'twice', 'one')
  await anneal(n2, 'put', 'cli', 'twice', 'two', '--blind')
  const shown = await anneal(n1, 'get', 'cli', 'twice')
  assert.equal(shown.exitCode, 1)
  assert.equal(shown.stdout.length, 0)
  assert.match(shown.stderr, /one/)
  assert.match(shown.stderr, /two/)
  assert.match(shown.stderr, /anneal put/)
  const { siblings } = json(await anneal(n1, 'get', 'cli', 'twice', '--json'))
  assert.equal(lengthOf(siblings), 2)
  const settled = await anneal(n2, 'put', 'cli', 'twice', 'both')
  assert.equal(settled.exitCode, 0)
  assert.match(settled.stderr, /replaced 2/)
  assert.equal((await anneal(n1, 'get', 'cli', 'twice')).stdout, 'both')
})

test('status, ring, key and doctor show the cluster as text and as JSON', async () => {
  await anneal(n1, 'put', 'cli', 'key', 'v', '--w', 'all')
  const [status, ring, key, doctor] = await Promise.all([
    anneal(n1, 'status'),
    anneal(n1, 'ring'),
    anneal(n1, 'key', 'cli', 'key'),
    anneal(n1, 'doctor', '--all')
  ])
  for (const run of [status, ring, key, doctor]) {
    const text = run.stdout
    assert.equal(run.exitCode, 0, text + run.stderr)
    assert.ok(!text.includes('\u001b'), 'no colours unless stdout is a terminal')
  }
  for (const { id } of cluster.nodes) {
    assert.match(status.stdout, RegExp(`^${id} +ready`, 'm'))
    assert.match(ring.stdout, RegExp(`^${id} +\\d+ +3\\d`, 'm'))
    assert.match(key.stdout, RegExp(id))
  }
  assert.match(key.stdout, /replicas are equal/)
  assert.match(doctor.stdout, /3 of 3 members/)

  const documents = await Promise.all(
    [['status'], ['ring'], ['key', 'cli', 'key'], ['doctor']].map((args) =>
      anneal(n2, ...args, '--json')
    )
  )
  const [asStatus = {}, asRing = {}, asKey = {}, asDoctor = {}] = documents.map(json)
  assert.equal(lengthOf(asStatus['members']), 3)
  assert.equal(asStatus['degraded'], false)
  assert.equal(lengthOf(asRing['partitions']), 16)
  assert.equal(lengthOf(asKey['replicas']), 3)
  assert.equal(asDoctor['exitCode'], 0)
})

test('each kind of error has a message and its exit code', async () => {
  const cases: readonly (readonly [args: readonly string[], exitCode: number, words: RegExp])[] = [
    [['get', 'cli', 'never'], 1, /never.*no such key/],
    [['get', 'cli'], 2, /missing.*key/],
    [['get', 'cli', 'k', '--r', 'many'], 2, /quorum/],
    [['get', 'cli', 'k', '--r', '7'], 2, /3 replicas/],
    [['get', 'cli', 'k', '--context', 'made-up'], 2, /Causal-Context/],
    [['put', 'cli', '', 'v'], 2, /key is empty/],
    [['get', '..', 'k'], 1, /\.\..*no such key/],
    [['get', 'cli', '.'], 1, /no such key/],
    [['put', 'cli', 'k', 'v', '--content-type', 'a\nb'], 2, /invalid character in header/],
    [['put', 'cli', 'k', 'v', '--blind', '--context', 'x'], 2, /cannot be used together/],
    [['frobnicate'], 2, /unknown command/],
    [['status', '--node', 'http://127.0.0.1:9'], 1, /cannot be reached/],
    [['status', '--node', '::'], 2, /not the URL/]
  ]
  for (const [args, exitCode, words] of cases) {
    const { exitCode: found, stderr, stdout } = await anneal(n1, ...args)
    assert.equal(found, exitCode, `${args.join(' ')}: ${stderr}`)
    assert.match(stderr, words)
    assert.doesNotMatch(stderr, /\n {4}at /, 'no stack')
    assert.equal(stdout, '', args.join(' '))
  }
})

test('commands report a degraded cluster while a node is down', async () => {
  const [, , third] = cluster.nodes
  assert.ok(third !== undefined)
  await third.end('SIGKILL')
  await cluster.settled()
  const [status, key, read, refused] = await Promise.all([
    anneal(n1, 'status'),
    anneal(n1, 'key', 'cli', 'key'),
    anneal(n1, 'get', 'cli', 'key'),
    anneal(n1, 'get', 'cli', 'key', '--r', 'all')
  ])
  assert.equal(status.exitCode, 3, status.stderr)
  assert.match(status.stdout, /degraded/)
  assert.match(status.stdout, /n3/)
  assert.equal(key.exitCode, 3)
  assert.match(key.stdout, /unreachable/)
  assert.equal(read.stdout, 'v')
  assert.equal(refused.exitCode, 3)
  assert.match(refused.stderr, /quorum_unavailable/)
  assert.match(refused.stderr, /n3/)
})

test('put --if-absent is refused in a bucket that is not consistent', async () => {
  const { stderr } = await anneal(n1, 'put', 'cli', 'claimed', 'v', '--if-absent')
  assert.match(stderr, /claim keys in a bucket of the type consistent/)
  assert.match((await anneal(n1, 'get', 'cli', 'claimed')).stderr, /no such key/)
})

test('import --into stops before the keys of a second bucket replace those of the first', async () => {
  const stdin = ['carts', 'wishes']
    .map((bucket) => JSON.stringify({ bucket, key: 'ada', text: bucket }))
    .join('\n')
  const { exitCode, stderr } = await run(['import', '--into', 'mixed', '--node', n1], { stdin })
  assert.equal(exitCode, 1)
  assert.match(stderr, /line 2 names wishes after carts.*\n.*imported 1 line/)
  assert.equal((await anneal(n1, 'get', 'mixed', 'ada')).stdout, 'carts')
})

test('an unset variable or a misspelt bucket fails, and changes nothing', async () => {
  await anneal(n1, 'put', 'slips', 'ada', 'milk')
  const slips = [
    [2, ['put', 'slips', 'ada']],
    [2, ['put', 'slips', 'ada', '']],
    [2, ['put', 'slips', 'ada', '-']],
    [2, ['put', 'slips', 'ada', 'tea', '--context', '']],
    [2, ['delete', 'slips', 'ada', '--if-match', '']],
    [2, ['export', 'slips', '--prefix', '']],
    [2, ['import', '--into', '--if-absent']],
    [2, ['backup', 'restore', '/backups', '--bucket', 'slips', '--prefix', '', '--yes']],
    [2, ['backup', 'restore', '/backups', '--bucket', 'slips', '--into', '--dry-run']],
    [1, ['export', 'silps']]
  ] as const
  for (const [code, args] of slips) {
    const { exitCode, stdout } = await anneal(n1, ...args)
    assert.deepEqual([exitCode, stdout], [code, ''], args.join(' '))
  }
  const refused = [
    await run(['put', 'slips', 'ada', '-', '--node', n1], { stdin: '\n' }),
    await run(['get', 'slips', 'ada', '--node', n1.replace('://', '://ada:hunter2@')]),
    await anneal('', 'get', 'slips', 'ada'),
    await run(['backup', 'list', '/backups'], { env: { ANNEAL_NODE: n1, ANNEAL_BACKUP_KEY: 'k' } })
  ]
  assert.deepEqual(
    refused.map(({ exitCode }) => exitCode),
    [2, 2, 2, 2]
  )
  const inLoop = await run(['put', 'slips', 'ada', '--node', n1], { stdin: 'bob tea\n' })
  assert.equal(inLoop.exitCode, 2)
  assert.equal((await anneal(n1, 'get', 'slips', 'ada')).stdout, 'milk')
  await run(['put', 'slips', 'ada', '-', '--node', n1], { stdin: 'piped' })
  assert.equal((await anneal(n1, 'get', 'slips', 'ada')).stdout, 'piped')
  await anneal(n1, 'put', 'slips', 'ada', '', '--allow-empty')
  assert.deepEqual(await anneal(n1, 'get', 'slips', 'ada'), { exitCode: 0, stdout: '', stderr: '' })
})

for (const type of ['siblings', 'consistent']) {
  test(`put keeps what it does not name in a ${type} bucket`, async () => {
    const bucket = `edited-${type}`
    await anneal(n1, 'bucket', bucket, '--type', type)
    const headers = { 'content-type': 'text/x-draft', 'x-meta-owner': 'ada' }
    await fetch(`${n1}/kv/${bucket}/k?ttl=5000`, { method: 'PUT', headers, body: '1' })
    const read = async () => json(await anneal(n1, 'get', bucket, 'k', '--json'))
    const after = async (...flags: string[]) => {
      assert.equal((await anneal(n1, 'put', bucket, 'k', '2', ...flags)).exitCode, 0)
      const { expires, contentType, meta } = await read()
      return { expires, contentType, meta }
    }
    const { expires } = await read()
    const kept = { expires, contentType: 'text/x-draft', meta: { owner: 'ada' } }
    assert.deepEqual(await after(), kept)
    assert.deepEqual(await after('--no-meta'), { ...kept, meta: {} })
    if (type === 'consistent')
      assert.deepEqual(await after('--if-match', `${(await read())['etag']}`), {
        ...kept,
        meta: {}
      })
    const named = await after('--ttl', '0', '--content-type', 'text/plain')
    assert.deepEqual(named, { expires: null, contentType: 'text/plain', meta: {} })
  })
}
