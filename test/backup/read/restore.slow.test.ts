import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { cp, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { writeBackupManifest } from '../../../backup/format/manifest.ts'
import type { RestoreBackupRequest } from '../../../backup/jobs.ts'
import { openArchive } from '../../../backup/open-archive.ts'
import { openBackup } from '../../../backup/read/backup-reader.ts'
import { verifyHere } from '../../../backup/without-node.ts'
import { changeBucket, dropBucket } from '../../../server/data/change-bucket.ts'
import type { PutRequest } from '../../../server/data/data-request.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import {
  create,
  filesIn,
  finish,
  runUntil,
  succeed,
  temporaryTarget
} from '../backed-up-cluster.ts'

const target = mkdtempSync(join(tmpdir(), 'anneal-backup-'))
const lww = { type: 'lww', ttlSeconds: 7200, r: null, w: 3 } as const
const special = ['b/twins', 'b/large', 'b/\ufeffé/ ', 'b/empty', 'timed/own', 'timed/never']
let source: OperatedCluster

function put(cluster: OperatedCluster, path: string, text: string, more: Partial<PutRequest> = {}) {
  const [bucket = '', ...key] = path.split('/')
  const request = { value: Buffer.from(text), contentType: 'text/plain', meta: [], ...more }
  return cluster.sim.settle(cluster.node('n1').data.put(bucket, key.join('/'), request))
}

async function read(cluster: OperatedCluster, path: string) {
  const [bucket = '', ...key] = path.split('/')
  const view = await cluster.sim.settle(
    cluster.node('n1').data.get(bucket, key.join('/'), { r: 'all' })
  )
  return view.siblings
    .map(({ value, contentType, meta, expiresAtMs }) => {
      return { text: String(Buffer.from(value ?? [])), contentType, meta, expiresAtMs }
    })
    .sort((a, b) => (a.text + a.contentType).localeCompare(b.text + b.contentType))
}

const textsOf = async (cluster: OperatedCluster, path: string) =>
  (await read(cluster, path)).map(({ text }) => text)

function restore(cluster: OperatedCluster, request: RestoreBackupRequest = {}) {
  return cluster.node('n1').backup.jobs.restore({ target, ...request })
}

const empty = (settings: readonly string[] = []) =>
  OperatedCluster.start({
    seed: 2,
    initialMembers: 2,
    keys: 0,
    partitions: 32,
    settings: ['replication.n=2', ...settings]
  })

before(async () => {
  source = await OperatedCluster.start({ partitions: 8 })
  await source.sim.settle(changeBucket(source.node('n1'), 'timed', lww))
  await put(source, 'b/twins', 'same', { meta: [['by', 'ada']], ttlSeconds: 86_400 })
  await put(source, 'b/twins', 'same', { contentType: 'text/html' })
  await put(source, 'b/twins', 'other')
  await put(source, 'b/large', 'x'.repeat(100_000))
  await put(source, 'b/\ufeffé/ ', 'odd')
  await put(source, 'b/empty', '')
  await put(source, 'timed/own', 'v')
  await put(source, 'timed/never', 'v', { ttlSeconds: 0 })
  await put(source, 'b/gone', 'v')
  await source.sim.settle(source.node('n1').data.delete('b', 'gone', {}))
  await create(source, { target })
})

after(() => rmSync(target, { recursive: true, force: true }))

test('a cluster of another shape gets every key and sibling, however often a restore is interrupted', async () => {
  const cluster = await empty()
  const interrupted = restore(cluster, { maxBytesPerSecond: 100_000 })
  await runUntil(cluster, () => interrupted.counts.restored > 0)
  interrupted.cancel('enough')
  assert.match((await finish(cluster, interrupted)).reason ?? '', /incomplete \(\d+ of 66 keys/)
  for (const job of [restore(cluster), restore(cluster)])
    assert.equal((await succeed(cluster, job)).restored, 66)
  for (const path of [...special, ...source.keys.map((key) => `b/${key}`)]) {
    assert.deepEqual(await read(cluster, path), await read(source, path), path)
  }
  assert.equal((await read(cluster, 'b/twins')).length, 3)
  assert.deepEqual(await read(cluster, 'b/gone'), [])
  assert.deepEqual({ ...cluster.node('n2').cluster.propertiesOf('timed') }, { ...lww, w: 'all' })
})

test('a restore selects by bucket and prefix, renames, fills gaps, and can be a dry run', async () => {
  const cluster = await empty()
  await put(cluster, 'copy/key-1', 'newer')
  const request = { bucket: 'b', prefix: 'key-1', into: 'copy', ifAbsent: true }
  for (const dryRun of [true, false]) {
    assert.equal(cluster.rowsOn('n1'), 1)
    const { keys, restored, skipped } = await succeed(
      cluster,
      restore(cluster, { ...request, dryRun })
    )
    assert.deepEqual({ keys, restored, skipped }, { keys: 11, restored: 10, skipped: 1 })
  }
  assert.equal(cluster.rowsOn('n1'), 11)
  assert.deepEqual(await textsOf(cluster, 'copy/key-1'), ['newer'])
  await succeed(cluster, restore(cluster, { ...request, ifAbsent: false }))
  assert.deepEqual(await textsOf(cluster, 'copy/key-1'), ['key-1'])
  assert.match(
    (await finish(cluster, restore(cluster, { bucket: 'c' }))).reason ?? '',
    /has no bucket "c"/
  )
})

test('`key` names the one key to restore, and never that of the encryption', async (t) => {
  const [cluster, encrypted] = [await empty(), temporaryTarget(t)]
  const [secret, long] = ['s'.repeat(32), 'l'.repeat(32)]
  await cluster.sim.settle(changeBucket(cluster.node('n1'), 'c', { type: 'consistent' }))
  for (const key of ['a', 'ab', long]) await put(cluster, `c/${key}`, key)
  await create(cluster, { target: encrypted, key: secret })
  const plain = temporaryTarget(t)
  await create(cluster, { target: plain, unencrypted: true })
  const outcomeOf = async (request: RestoreBackupRequest) => {
    const { restored, reason } = await finish(
      cluster,
      restore(cluster, { bucket: 'c', ...request })
    )
    return reason ?? restored
  }
  assert.equal(await outcomeOf({ target: plain, key: 'a' }), 1)
  assert.equal(await outcomeOf({ target: plain, key: long }), 1)
  assert.equal(await outcomeOf({ target: encrypted, key: long, encryptionKey: secret }), 1)
  assert.equal(await outcomeOf({ target: encrypted, encryptionKey: secret }), 3)
  assert.match(
    String(await outcomeOf({ target: encrypted, encryptionKey: long })),
    /with another key/
  )
  assert.match(
    String(await outcomeOf({ target: plain, key: secret })),
    /^backup [^s]* has no value/
  )
  assert.match(String(await outcomeOf({ target: encrypted, key: secret })), /give its key/)
  assert.throws(
    () => restore(cluster, { bucket: 'c', key: 'a', prefix: 'b' }),
    /either key or prefix/
  )
  assert.throws(() => restore(cluster, { key: secret }), /key needs bucket.*as encryptionKey$/)
})

test('a value that has expired since the backup stays away', async () => {
  const cluster = await empty()
  for (const id of ['n1', 'n2']) cluster.host(id).jumpClock(3 * 3_600_000)
  await cluster.sim.time.advance(3000)
  assert.equal((await succeed(cluster, restore(cluster, { bucket: 'timed' }))).keys, 1)
  assert.deepEqual(await textsOf(cluster, 'timed/own'), [])
})

test('keys beyond the limits of the cluster are named before a key is written, and the others restored on request', async () => {
  const cluster = await empty(['limits.maxValueBytes=1024'])
  for (const dryRun of [true, false]) {
    for (const skipDamaged of [false, true]) {
      const job = restore(cluster, { dryRun, skipDamaged })
      const { state, restored, failed, problems } = await finish(cluster, job)
      assert.deepEqual([state, restored, failed], ['failed', skipDamaged ? 65 : 0, 1])
      assert.match(problems.join(), /^"b" "large": the value has 100000 bytes/)
    }
  }
})

test('any damage is named before a key is written, and the next backup is intact', async (t) => {
  const cluster = await empty()
  const [pack = ''] = await filesIn(target, 'packs')
  const [manifest = ''] = await filesIn(target, 'manifests')
  const flip = (at: number) => async (file: string) => {
    const bytes = await readFile(file)
    bytes[(at + bytes.length) % bytes.length] = (bytes.at(at) ?? 0) ^ 4
    await writeFile(file, bytes)
  }
  const damages = [
    flip(-1),
    flip(-4),
    flip(-50),
    (file: string) => truncate(file, 100),
    rm,
    flip(0),
    flip(20)
  ]
  const cases = [
    [`manifests/${manifest}`, flip(30)] as const,
    ...damages.map((damage) => [`packs/${pack}`, damage] as const)
  ]
  let copy = ''
  for (const [path, damage] of cases) {
    copy = temporaryTarget(t)
    await cp(target, copy, { recursive: true })
    await damage(join(copy, path))
    for (const job of [verifyHere({ target: copy }), restore(cluster, { target: copy })]) {
      const { state, reason, problems } = await finish(cluster, job)
      assert.equal(state, 'failed')
      assert.ok([reason, ...problems].join().includes(path), `${reason} ${problems}`)
    }
    assert.equal(cluster.rowsOn('n1'), 0)
  }
  const partial = await finish(cluster, restore(cluster, { target: copy, skipDamaged: true }))
  assert.ok(partial.state === 'failed' && partial.restored > 30, JSON.stringify(partial))
  assert.match(partial.reason ?? '', /\d+ of \d+ rows cannot be read; the other \d+ keys are done$/)
  const { backup } = await create(source, { target: copy })
  await succeed(cluster, verifyHere({ target: copy, backup: backup ?? '' }))
  assert.match(
    (await finish(cluster, verifyHere({ target: copy }))).reason ?? '',
    /1 of 2 backups are damaged/
  )
})

test('a forged manifest cannot name other files, or leaves that do not exist', async (t) => {
  const copy = temporaryTarget(t)
  await cp(target, copy, { recursive: true })
  const archive = openArchive({ target: copy }, new AbortController().signal)
  const manifest = await openBackup(archive, (await filesIn(copy, 'manifests'))[0] ?? '')
  for (const [forgery, problem] of [
    [{ packs: [{ name: '../../etc/passwd', bytes: 10 }] }, /malformed/],
    [{ partitions: 2 ** 40 }, /cannot be read/],
    [{ packOfLeaf: manifest.packOfLeaf.map((pack) => pack || 7) }, /packs do not hold/],
    [{ rows: manifest.rows + 1 }, /packs do not hold/]
  ] as const) {
    await writeBackupManifest(archive, Object.assign({ ...manifest }, forgery))
    assert.match((await finish(source, verifyHere({ target: copy }))).problems.join(), problem)
  }
})

test('a repeated restore supersedes what reached only one replica', async (t) => {
  const settings = ['repair.enabled=false', 'readRepair.mode=off', 'hints.enabled=false']
  const cluster = await OperatedCluster.start({ seed: 3, keys: 1, settings })
  const copy = temporaryTarget(t)
  await cp(target, copy, { recursive: true })
  const request = { target: copy, bucket: 'b', prefix: 'key-', into: 'again' }
  const interrupted = restore(cluster, { ...request, maxBytesPerSecond: 1024 })
  await runUntil(cluster, () => interrupted.counts.restored > 0)
  interrupted.interrupt()
  await finish(cluster, interrupted)
  // A coordinator that is killed leaves such versions.
  await cluster.kill('n2', 'n3')
  for (const key of source.keys) await put(cluster, `again/${key}`, key, { w: 1 })
  await cluster.startNodes('n2', 'n3')
  await succeed(cluster, cluster.node('n2').backup.jobs.restore({ ...request, startAfresh: true }))
  for (const key of source.keys) assert.deepEqual(await textsOf(cluster, `again/${key}`), [key])
})

test('expired values are counted, and come back on request', async () => {
  const cluster = await empty()
  for (const id of ['n1', 'n2']) cluster.host(id).jumpClock(3 * 3_600_000)
  await cluster.sim.time.advance(3000)
  const left = await succeed(cluster, restore(cluster, { bucket: 'timed' }))
  assert.equal(left.expired, 1)
  assert.match(left.notes.join(), /1 value has expired.*--revive/)
  await succeed(cluster, restore(cluster, { bucket: 'timed', reviveSeconds: 600 }))
  const [[own], [never]] = [await read(cluster, 'timed/own'), await read(cluster, 'timed/never')]
  const leftMs = (own?.expiresAtMs ?? 0) - cluster.node('n1').clock.now()
  assert.ok(leftMs > 500_000 && leftMs <= 600_000, String(leftMs))
  assert.equal(never?.expiresAtMs, 0)
})

test('a bucket that keeps one value refuses the siblings of a key, and takes the other keys on request', async () => {
  const cluster = await empty()
  for (const type of ['lww', 'consistent'] as const) {
    await cluster.sim.settle(changeBucket(cluster.node('n1'), type, { type }))
    const attempt = (more: RestoreBackupRequest) =>
      finish(cluster, restore(cluster, { bucket: 'b', into: type, ...more }))
    for (const dryRun of [true, false]) {
      const { reason, problems } = await attempt({ dryRun })
      assert.match(reason ?? '', /would refuse 1 key; nothing was restored/)
      assert.match(problems.join(), /"twins": it has 3 siblings/)
    }
    assert.deepEqual(await textsOf(cluster, `${type}/empty`), [])
    assert.match((await attempt({ skipDamaged: true })).reason ?? '', /refused 1 key/)
    assert.deepEqual(await textsOf(cluster, `${type}/empty`), [''])
    assert.deepEqual(await textsOf(cluster, `${type}/twins`), [])
    await succeed(cluster, restore(cluster, { bucket: 'b', into: type, prefix: 'large' }))
  }
})

test('a bucket that is in use gets the saved properties only on request', async () => {
  const cluster = await empty()
  const state = cluster.node('n1').cluster
  for (const path of ['timed/other', 'used/other'])
    for (const text of ['a', 'b']) await put(cluster, path, text)
  for (const request of [{}, { prefix: 'own', ifAbsent: true }, { into: 'used' }]) {
    await succeed(cluster, restore(cluster, { bucket: 'timed', ...request }))
    for (const bucket of ['timed', 'used']) {
      assert.equal(state.propertiesOf(bucket).ttlSeconds, null)
      assert.deepEqual(await textsOf(cluster, `${bucket}/other`), ['a', 'b'])
    }
  }
  for (const dryRun of [true, false]) {
    const job = restore(cluster, { bucket: 'timed', properties: true, dryRun })
    assert.match(
      (await finish(cluster, job)).reason ?? '',
      /has the type siblings, and the backup has lww/
    )
    assert.equal(state.propertiesOf('timed').ttlSeconds, null)
  }
  assert.deepEqual(await textsOf(cluster, 'timed/other'), ['a', 'b'])
  await cluster.sim.settle(changeBucket(cluster.node('n1'), 'fit', { type: 'lww' }))
  await put(cluster, 'fit/other', 'a')
  for (const dryRun of [true, false]) {
    assert.equal(state.propertiesOf('fit').ttlSeconds, null)
    await succeed(
      cluster,
      restore(cluster, { bucket: 'timed', into: 'fit', properties: true, dryRun })
    )
  }
  assert.deepEqual(state.propertiesOf('fit'), { ...lww, w: 'all' })
  assert.deepEqual(await textsOf(cluster, 'fit/other'), ['a'])
})

test('a backup has no keys of a dropped bucket, and an earlier one restores them with their type', async (t) => {
  const cluster = await empty()
  const own = temporaryTarget(t)
  const node = cluster.node('n1')
  await cluster.sim.settle(changeBucket(node, 'b', { type: 'lww' }))
  await put(cluster, 'b/before', 'v', { w: 'all' })
  await create(cluster, { target: own })
  // The rows stay, as they do for a while in a large bucket.
  for (const id of ['n1', 'n2'])
    t.mock.getter(cluster.node(id).repair.droppedRows, 'isDue', () => false)
  await cluster.sim.settle(dropBucket(node, 'b'))
  await put(cluster, 'b/after', 'v')
  await create(cluster, { target: own })
  await cluster.sim.settle(dropBucket(node, 'b'))
  assert.equal((await succeed(cluster, restore(cluster, { target: own }))).restored, 1)
  assert.deepEqual(await textsOf(cluster, 'b/before'), [])
  await cluster.sim.settle(dropBucket(node, 'b'))
  await succeed(cluster, restore(cluster, { target: own, backup: '1' }))
  assert.deepEqual(await textsOf(cluster, 'b/before'), ['v'])
  assert.equal(node.cluster.propertiesOf('b').type, 'lww')
})

test('a node with a key restores a plain backup only if it or the operator knows it to be plain', async (t) => {
  const cluster = await empty()
  const [own, replaced] = [temporaryTarget(t), temporaryTarget(t)]
  await put(cluster, 'b/k', 'v')
  await create(cluster, { target: own })
  await cluster.kill('n1')
  cluster.host('n1').changeSettings([`backup.key=${'k'.repeat(32)}`])
  await cluster.startNodes('n1')
  const { restored, notes } = await succeed(cluster, restore(cluster, { target: own }))
  assert.equal(restored, 1)
  assert.match(notes.join(), /read without the key/)
  await create(cluster, { target: replaced })
  await cluster.sim.time.advance(1000)
  await rm(replaced, { recursive: true })
  await cp(own, replaced, { recursive: true })
  const withoutKey = cluster.node('n2').backup.jobs.restore({ target: replaced })
  assert.match((await finish(cluster, withoutKey)).reason ?? '', /it is encrypted; give its key/)
  for (const other of [target, replaced]) {
    assert.match(
      (await finish(cluster, restore(cluster, { target: other }))).reason ?? '',
      /not encrypted.*--unencrypted/
    )
    await succeed(cluster, restore(cluster, { target: other, unencrypted: true, dryRun: true }))
  }
})

test('an empty bucket gets no time to live from a prefix, or against its own setting', async () => {
  const cluster = await empty()
  const node = cluster.node('n1')
  await succeed(cluster, restore(cluster, { bucket: 'timed', prefix: 'own' }))
  assert.deepEqual(node.cluster.propertiesOf('timed'), { ...lww, ttlSeconds: null, w: null })
  await cluster.sim.settle(changeBucket(node, 'lasting', { ttlSeconds: null }))
  await succeed(cluster, restore(cluster, { bucket: 'timed', into: 'lasting' }))
  assert.equal(node.cluster.propertiesOf('lasting').ttlSeconds, null)
})

test('a restore and its dry run refuse to put consistent keys into another type, and change nothing', async (t) => {
  const [cluster, own] = [await empty(), temporaryTarget(t)]
  const node = cluster.node('n1')
  await cluster.sim.settle(changeBucket(node, 'first', lww))
  await cluster.sim.settle(changeBucket(node, 'names', { type: 'consistent' }))
  await put(cluster, 'names/ada', 'v')
  await create(cluster, { target: own })
  for (const bucket of ['first', 'names']) await cluster.sim.settle(dropBucket(node, bucket))
  await put(cluster, 'names/late', 'v')
  for (const request of [{ dryRun: true }, {}, { properties: true }, { prefix: 'ada' }]) {
    const { reason } = await finish(cluster, restore(cluster, { target: own, ...request }))
    assert.match(reason ?? '', /the backup has consistent; nothing was restored/)
  }
  assert.deepEqual(await textsOf(cluster, 'names/ada'), [])
  assert.equal(node.cluster.propertiesOf('first').type, 'siblings')
})

test('a restore fails if its bucket is dropped meanwhile', async () => {
  const cluster = await empty()
  const job = restore(cluster, { bucket: 'b', maxBytesPerSecond: 100_000 })
  await runUntil(cluster, () => job.counts.restored > 0)
  await cluster.sim.settle(dropBucket(cluster.node('n1'), 'b'))
  assert.match((await finish(cluster, job)).reason ?? '', /"b" was dropped .* during the restore/)
})

test('a backup says that a bucket was dropped meanwhile, and has none of its keys', async (t) => {
  const [cluster, own] = [await empty(), temporaryTarget(t)]
  for (let i = 0; i < 30; i++) await put(cluster, `b/${i}`, 'v')
  const job = cluster.node('n1').backup.jobs.create({ target: own, maxBytesPerSecond: 2048 })
  await runUntil(cluster, () => job.status().progress > 0)
  await cluster.sim.settle(dropBucket(cluster.node('n2'), 'b'))
  assert.match((await succeed(cluster, job)).notes.join(), /"b" was dropped .* during the backup/)
  assert.equal((await succeed(cluster, restore(cluster, { target: own }))).keys, 0)
})
