import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { appendFile, mkdtemp, rm, stat, statfs, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { promisify } from 'node:util'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { ServerProcess } from '../../processes/harness/server-process.ts'
import { call, describe, get, problemOf, put } from '../../support/kv-client.ts'

const run = promisify(execFile)
const mebi = 1024 * 1024
const diskBytes = 200 * mebi
const ballastBytes = 60 * mebi
// LevelDB needs room to compact, and keeps old files while an iterator uses them.
const minFreeBytes = 64 * mebi
const leftBytes = 44 * mebi
const valueBytes = 200 * 1024

// A disk of this size is a tmpfs, and only root may mount one.
const isRoot = process.getuid?.() === 0
const skip = isRoot ? false : 'NOT TESTED: a small disk can only be mounted by root'

let disk = ''
let node: ServerProcess

before(async () => {
  if (!isRoot) return
  disk = await mkdtemp(join(tmpdir(), 'anneal-disk-'))
  await run('mount', ['-t', 'tmpfs', '-o', `size=${diskBytes}`, 'tmpfs', disk])
  await writeFile(join(disk, 'ballast'), Buffer.alloc(ballastBytes, 1))
  const [http = 0, peer = 0] = await freePorts(2)
  node = new ServerProcess({
    id: 'n1',
    data: join(disk, 'n1'),
    http: `127.0.0.1:${http}`,
    peer: `127.0.0.1:${peer}`,
    seeds: [],
    set: [
      'replication.n=1',
      `limits.minFreeDiskBytes=${minFreeBytes}`,
      'storage.writeBufferBytes=1MiB'
    ]
  })
  await node.start()
})

after(async () => {
  if (!isRoot) return
  await node?.end('SIGKILL')
  await run('umount', ['-l', disk]).catch(() => {})
  await rm(disk, { recursive: true, force: true })
})

async function freeBytes(): Promise<number> {
  const { bavail, bsize } = await statfs(disk)
  return bavail * bsize
}

/** The log position after the last matching line. */
function afterLast(pattern: RegExp): number {
  return node.log.findLastIndex(({ msg }) => pattern.test(msg)) + 1
}

/** Fills the disk with values and tracks the acknowledged ones. */
function diskFiller() {
  const stored = new Map<string, Buffer>()
  let number = 0
  /** Writes until a write is refused. */
  const fill = async () => {
    for (;;) {
      const path = `/kv/disk/${number++}`
      const value = randomBytes(valueBytes)
      const answer = await put(node.url, path, value)
      // A slow disk may fall behind before it is full.
      if (answer.status === 503 && problemOf(answer).code === 'overloaded') continue
      if (answer.status !== 204) return answer
      stored.set(path, value)
    }
  }
  const assertFull = async () => {
    for (const refused of await Promise.all(Array.from({ length: 8 }, fill))) {
      assert.equal(refused.status, 507, `${describe(refused)}\n${node.lastLines()}`)
      const { code, detail } = problemOf(refused)
      assert.equal(code, 'disk_full')
      assert.match(String(detail), /free/)
    }
  }
  const assertAllThere = async () => {
    for (const [path, value] of stored) {
      const read = await get(node.url, path)
      assert.ok(read.status === 200 && read.body.equals(value), `${path}: ${describe(read)}`)
    }
  }
  return { stored, assertFull, assertAllThere }
}

test('a disk that fills up refuses values early, serves reads, and takes values again once keys are deleted, or space is freed', {
  skip
}, async (t) => {
  const { stored, assertFull, assertAllThere } = diskFiller()
  await assertFull()
  const atFirst = stored.size
  t.diagnostic(
    `${atFirst} values were stored, ${Math.round((await freeBytes()) / mebi)} MiB are free`
  )
  assert.ok(atFirst > 20, `refused after ${atFirst} values`)
  assert.ok(
    (await freeBytes()) > minFreeBytes / 2,
    `only ${await freeBytes()} bytes were left free`
  )
  // LevelDB frees space when it deletes a log. Keep the disk nearly full during the checks.
  await writeFile(join(disk, 'more'), Buffer.alloc(Math.max(0, (await freeBytes()) - leftBytes), 1))
  await node.logged(/nearly full/, afterLast(/room again/))
  await assertAllThere()
  assert.equal(await node.readiness(), 200)
  assert.match((await node.logged(/nearly full/)).msg, /delete keys, free or add disk space/)

  const emptied = afterLast(/nearly full/)
  const freeBefore = await freeBytes()
  for (const path of [...stored.keys()].slice(stored.size / 4)) {
    const deleted = await call(node.url, path, { method: 'DELETE' })
    assert.equal(deleted.status, 204, describe(deleted))
    stored.delete(path)
  }
  // Only the deletes can have freed this space.
  await node.logged(/room again/, emptied)
  t.diagnostic(
    `deleting made room: ${Math.round(freeBefore / mebi)} MiB were free, and now ${Math.round((await freeBytes()) / mebi)}`
  )
  const afterDeletes = stored.size
  await assertFull()
  assert.ok(stored.size > afterDeletes, 'no write was accepted after keys were deleted')
  await assertAllThere()

  const from = afterLast(/nearly full/)
  const before = stored.size
  await truncate(join(disk, 'ballast'), 0)
  await truncate(join(disk, 'more'), 0)
  await node.logged(/room again/, from)
  await assertFull()
  assert.ok(stored.size > before, 'no write was accepted after space was freed')
  await assertAllThere()
  await node.end('SIGKILL')
  await node.start()
  await assertAllThere()
})

async function inBatches(operations: readonly object[]): Promise<void> {
  for (let from = 0; from < operations.length; from += 500) {
    const value = JSON.stringify({ ops: operations.slice(from, from + 500) })
    const answer = await call(node.url, '/kv/batch', { method: 'POST', value })
    assert.equal(answer.status, 200, describe(answer))
  }
}

/** A node refuses values until it has measured the disk again, and while it reopens a database whose merge has failed. */
async function putWhenThereIsRoom(path: string, value: Buffer): Promise<void> {
  await node.until('takes writes', async () => (await put(node.url, path, value)).status === 204)
}

/**
 * Fills the disk, reads until LevelDB tries to merge tables, and frees the disk. Resolves with false if LevelDB did not
 * try, because an earlier compaction has left no tables that overlap.
 */
async function provokeMergeOnFullDisk(attempt: number): Promise<boolean> {
  // Flush one more overlapping table, with too few reads to trigger its seek compaction. The reads below trigger it.
  for (let i = 0; i < 8; i++) {
    await putWhenThereIsRoom(`/kv/b/large${attempt}.${i}`, randomBytes(valueBytes))
  }
  const leave = async (bytes: number) => {
    const left = (await freeBytes()) - bytes
    if (left <= 0) return
    // The node writes too, so the disk may fill up before this append ends.
    const filled = appendFile(join(disk, 'ballast'), Buffer.alloc(left, 1))
    await filled.catch(({ code }: NodeJS.ErrnoException) => assert.equal(code, 'ENOSPC'))
  }
  // Below a sixteenth of the limit, the node holds back system rows from its next measurement on. Until then there is
  // room for them and for a full compaction.
  const from = node.log.length
  // A node that saw the disk half filled would still have room to merge its tables ahead of the reads.
  node.signal('SIGSTOP')
  await leave(8 * mebi)
  node.signal('SIGCONT')
  await node.logged(/nearly full/, from)
  await leave(0)
  const gets = Array.from({ length: 2000 }, (_, i) => ({ op: 'get', bucket: 'b', key: `k${i}` }))
  const logBytes = async () => (await stat(join(node.settings.data, 'db', 'LOG'))).size
  const logBytesBefore = await logBytes()
  let hasBegun = false
  for (let round = 0; round < 8 && !hasBegun; round++) {
    // LevelDB logs the start of a compaction, but may have no room to log its end.
    hasBegun = (await logBytes()) > logBytesBefore
    await inBatches(gets)
  }
  await truncate(join(disk, 'ballast'), 0)
  return hasBegun
}

test('a node that served reads on a full disk accepts writes once there is room', {
  skip
}, async () => {
  await node.end('SIGTERM')
  await rm(node.settings.data, { recursive: true })
  await truncate(join(disk, 'ballast'), 0)
  const set = [
    ...['replication.n=1', 'storage.writeBufferBytes=1MiB', 'storage.rowCacheBytes=1MiB'],
    `limits.minFreeDiskBytes=${144 * mebi}`
  ]
  node = new ServerProcess({ ...node.settings, set })
  await node.start()
  await inBatches(
    Array.from({ length: 3000 }, (_, i) => {
      const value = randomBytes(1500).toString('base64')
      return { op: 'put', bucket: 'b', key: `k${i}`, value }
    })
  )
  for (let attempt = 1; !(await provokeMergeOnFullDisk(attempt)); attempt++) {
    assert.ok(attempt < 5, 'LevelDB never tried to merge tables on the full disk')
  }
  await putWhenThereIsRoom('/kv/b/new', Buffer.from('x'))
  assert.equal((await get(node.url, '/kv/b/k1')).status, 200)
})

test('a damaged database that is salvaged on a full disk is kept until there is room for the copy', {
  skip
}, async () => {
  await node.end('SIGKILL')
  await rm(node.settings.data, { recursive: true })
  await truncate(join(disk, 'ballast'), 0)
  // A salvage only links value files, so the values must lie in tables.
  await node.start(['cluster.maxFeatureLevel=4'])
  const value = randomBytes(valueBytes)
  for (let i = 0; i < 60; i++) {
    const written = await put(node.url, `/kv/damaged/${i}`, value)
    assert.equal(written.status, 204, describe(written))
  }
  await node.end('SIGTERM')
  await rm(join(node.settings.data, 'db', 'CURRENT'))
  await writeFile(join(disk, 'ballast'), Buffer.alloc((await freeBytes()) - 4 * mebi, 1))
  node.spawn()
  assert.equal(await node.ended, 1)
  const salvage = () => runAnneal(['salvage', '--data', node.settings.data])
  const { stderr: said } = await salvage()
  assert.match(said, /disk is full.*Free as much space/)
  assert.doesNotMatch(said, /Move the directory away/)
  await truncate(join(disk, 'ballast'), 0)
  assert.equal((await salvage()).exitCode, 0)
  await node.start()
  for (let i = 0; i < 60; i++) {
    const read = await get(node.url, `/kv/damaged/${i}`)
    assert.ok(read.status === 200 && read.body.equals(value), `${i}: ${describe(read)}`)
  }
})
