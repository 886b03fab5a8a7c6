import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { s3AccessOf } from '../../backup/target/s3-access.ts'
import { S3Target } from '../../backup/target/s3-target.ts'
import { AnnealClient, type BackupJob, type BatchOperation } from '../../client/index.ts'
import { filesIn } from '../backup/backed-up-cluster.ts'
import { skipWithoutS3, startS3 } from '../backup/s3-server.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { runAnneal, spawnAnneal } from '../processes/harness/run-anneal.ts'

const keys = Array.from({ length: 300 }, (_, i) => `k${i}`)
let cluster: ClusterProcess
let client: AnnealClient

async function backup(args: readonly string[], env: Readonly<Record<string, string>> = {}) {
  const run = await runAnneal(['backup', ...args], {
    env: { ANNEAL_NODE: cluster.node(1).url, ...env }
  })
  return { code: run.exitCode, out: String(run.stdout), err: run.stderr }
}

async function job(args: readonly string[], env = {}): Promise<BackupJob> {
  const { code, out, err } = await backup([...args, '--json'], env)
  assert.equal(code, 0, err)
  return JSON.parse(out)
}

async function applyToAll(operationOn: (key: string) => BatchOperation): Promise<void> {
  const results = await client.batch(keys.map(operationOn), { timeoutMs: 60_000 })
  for (const { status, detail } of results) assert.equal(status, 204, detail)
}

const countIn = async (bucket: string) => (await client.list(bucket, { limit: 1000 })).keys.length

before(async () => {
  // The nodes must find no credentials of this machine.
  const env = { AWS_EC2_METADATA_DISABLED: 'true', AWS_PROFILE: 'missing' }
  cluster = await ClusterProcess.start({ env })
  client = new AnnealClient({ nodes: [cluster.node(1).url], ringAware: false, timeoutMs: 60_000 })
  await applyToAll((key) => ({ op: 'put', bucket: 'carts', key, value: randomBytes(1024) }))
})

after(() => cluster?.stop())

test('a bucket that was deleted by mistake comes back', async () => {
  const target = join(cluster.directory, 'rehearsal')
  assert.match(
    (await backup(['create', target])).out,
    /^backup 000001-\w+ is complete in .*\n300 rows, 300 of them sent/
  )
  await applyToAll((key) => ({ op: 'delete', bucket: 'carts', key }))
  assert.match(
    (await backup(['restore', target, '--bucket', 'carts', '--dry-run'])).out,
    /would restore 300 keys/
  )
  assert.equal(await countIn('carts'), 0)
  assert.match((await backup(['restore', target, '--bucket', 'carts'])).out, /^restored 300 keys/)
  assert.equal(await countIn('carts'), 300)
  for (const flags of [[], ['--bucket', 'carts'], ['--bucket', 'carts', '--key', keys[0] ?? '']]) {
    const { code, err } = await backup(['restore', target, ...flags])
    assert.equal(code, 2)
    assert.match(err, /nothing was restored.* in bucket carts: .* --yes/)
  }
  assert.match((await backup(['restore', target, '--yes'])).out, /^restored 300 keys/)
  assert.match((await backup(['restore', target, '--if-absent'])).out, /300 skipped/)
  assert.match((await backup(['list', target])).out, /^000001-\w+ .* 300 .* complete$/m)
  const metrics = await (await fetch(`${cluster.node(3).url}/metrics`)).text()
  assert.match(metrics, /^anneal_backup_age_seconds \d/m)
  const withoutNode = await backup(['verify', target], { ANNEAL_NODE: 'http://127.0.0.1:1' })
  assert.deepEqual(
    [withoutNode.code, withoutNode.out.split('\n')[0]],
    [0, `no damage found in ${target}`]
  )
})

test('after kill -9 of the command or its node, the next run completes the backup', async () => {
  const target = join(cluster.directory, 'killed')
  const node = cluster.node(1)
  const start = async (rate: string) => {
    const command = spawnAnneal(['backup', 'create', target, '--rate', rate, '--node', node.url])
    const ended = once(command, 'close')
    const isCopying = async () =>
      (await client.backupJobs()).some((one) => one.state === 'running' && one.phase === 'copying')
    await node.until('copies', isCopying)
    return { command, ended }
  }
  const orphaned = await start('1KiB')
  await node.end('SIGKILL')
  assert.deepEqual(await orphaned.ended, [1, null])
  assert.deepEqual(await filesIn(target, 'manifests'), [])
  await node.start()
  await cluster.settled()
  ;(await start('200KiB')).command.kill('SIGKILL')
  assert.equal((await job(['create', target])).rowsSent, 0)
  assert.equal((await job(['verify', target])).keys, 300)
})

test('a full target is named, and holds no backup', async (t) => {
  const target = join(cluster.directory, 'full')
  await mkdir(target)
  if (spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'tmpfs', target]).status !== 0) {
    return t.skip('NOT TRIED: mounting a small file system needs root')
  }
  t.after(() => spawnSync('umount', [target]))
  const { code, err } = await backup(['create', target])
  assert.equal(code, 1)
  assert.match(err, /cannot write .*packs\/000001-\w+: the target is full/)
  assert.deepEqual([await filesIn(target, 'packs'), await filesIn(target, 'manifests')], [[], []])
})

test('wrong usage is refused, without quoting a secret', async () => {
  for (const [args, message] of [
    [['create', 's3://key:hunter2@bucket/prefix'], /without credentials/],
    [['create'], /give a target/]
  ] as const) {
    const { code, err } = await backup(args)
    assert.equal(code, 2, err)
    assert.match(err, message)
    assert.doesNotMatch(err, /hunter2/)
  }
})

test('a node that finds no S3 credentials says so', async () => {
  const { code, err } = await backup(['create', 's3://bucket/prefix'])
  assert.equal(code, 1, err)
  assert.match(err, /needs credentials/)
})

test('an encrypted backup goes to S3 and back', { skip: skipWithoutS3 }, async (t) => {
  const store = join(cluster.directory, 's3')
  const { env, stop } = await startS3(store)
  t.after(stop)
  const key = randomBytes(32).toString('hex')
  const keyFile = join(cluster.directory, 'key')
  await writeFile(keyFile, `${key}\n`)
  const target = ['s3://backups/a shop+é/eu', '--key-file', keyFile]
  assert.equal((await job(['create', ...target], env)).rowsSent, 300)
  await client.put('carts', 'later', 'v')
  const second = await job(['create', ...target, '--keep', '1'], env)
  assert.ok(second.rowsSent < 10 && second.removed.length === 1, JSON.stringify(second))
  assert.equal((await job(['verify', ...target, '--local'], env)).keys, 301)
  await job(['restore', ...target, '--bucket', 'carts', '--into', 'copy'], env)
  assert.equal(await countIn('copy'), 301)
  const stored = join(store, 'backups/a shop+é/eu')
  for (const pack of await filesIn(stored, 'packs')) {
    assert.ok(!(await readFile(join(stored, 'packs', pack))).includes('carts'))
  }

  const withoutKey = await backup(['create', target[0] ?? ''], env)
  assert.match(withoutKey.err, /it is encrypted; give its key/)
  const forged = await backup(['list', ...target], { ...env, AWS_SECRET_ACCESS_KEY: 'hunter2' })
  assert.match(forged.err, /403 SignatureDoesNotMatch/)
  assert.deepEqual([withoutKey.code, forged.code], [1, 1])
  const told = JSON.stringify([
    cluster.nodes.map(({ log }) => log),
    await client.backupJobs(),
    await client.status(),
    forged
  ])
  for (const secret of [key, env.AWS_SECRET_ACCESS_KEY, 'hunter2'])
    assert.ok(!told.includes(secret))

  await mkdir(join(store, 'backups/many/packs'), { recursive: true })
  for (let i = 0; i < 1001; i++) await writeFile(join(store, `backups/many/packs/${i}`), '')
  const access = s3AccessOf(env)
  // A second server, because the first one has cached the listing of the bucket.
  const fresh = await startS3(store)
  t.after(fresh.stop)
  const many = new S3Target(
    'backups',
    ['many'],
    { ...access, endpoint: fresh.env.AWS_ENDPOINT_URL },
    t.signal
  )
  assert.equal((await many.list('packs')).size, 1001, 'a listing has two pages')
  assert.equal(await many.read('packs/none', { start: 0, length: 1 }), null)
})
