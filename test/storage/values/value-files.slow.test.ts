import assert from 'node:assert/strict'
import { cpSync, existsSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { bytesIn } from '../../support/directory-bytes.ts'
import {
  assertWhole,
  deleteKey,
  metricOf,
  Overwrites,
  smallFiles,
  valueFilesOf
} from './overwrites.ts'

const keys = 200
const cluster = await ClusterProcess.start({ set: [...smallFiles, 'repair.intervalMs=1000'] })
after(() => cluster.stop())
const [n1, n3] = [cluster.node(1), cluster.node(3)]
const load = await Overwrites.fill(cluster, keys)
const moved = (node) => metricOf(node, 'anneal_value_files_moved_bytes_total')
const damaged = () => metricOf(n3, 'anneal_storage_damaged_rows_total')

async function anneal(...args: string[]): Promise<string> {
  const run = await runAnneal([...args, '--node', n1.url])
  assert.equal(run.exitCode, 0, run.stderr)
  return String(run.stdout)
}

/** Restarts n3 until its scrub finds nothing, which takes one round of repair after the damage. */
async function assertHeals(): Promise<void> {
  await n3.until('finds the damage', async () => (await damaged()) > 0)
  await cluster.ready()
  await anneal('repair', '--all', '--watch')
  await n3.end('SIGTERM')
  await n3.start()
  await assertWhole(n3)
  assert.ok(!existsSync(join(n3.settings.data, 'db.damaged')))
}

test('a snapshot of the volume is whole while the mover runs', async () => {
  const { data } = n3.settings
  await load.during(async () => {
    await n3.until('moves values', async () => (await moved(n3)) > 1e6)
    await n3.freeze()
    cpSync(data, `${data}.snapshot`, { recursive: true })
    await n3.end('SIGKILL')
  })
  rmSync(data, { recursive: true })
  cpSync(`${data}.snapshot`, data, { recursive: true })
  await cluster.startAll()
  await assertWhole(n3)
  await load.expectation()(n3)
})

test('a clone is whole while the mover of its source runs', async () => {
  await n3.end('SIGTERM')
  const { id, data, http, peer, seeds } = n3.settings
  const flags = Object.entries({ id, data, http, peer, seeds: seeds.join(), from: n1.url })
  const args = flags.flatMap(([name, value]) => [`--${name}`, value])
  // The mover pauses between two files, so a clone may miss it.
  const cloneMeetsMover = async () => {
    rmSync(data, { recursive: true })
    const before = await moved(n1)
    const run = await runAnneal(['clone', ...args, '--set', 'cluster.partitions=16'])
    assert.equal(run.exitCode, 0, run.stderr)
    return (await moved(n1)) > before
  }
  await load.during(() => n1.until('moves values during a clone', cloneMeetsMover))
  assert.ok(valueFilesOf(n3).length > 5, valueFilesOf(n3).join())
  await cluster.startAll()
  await assertWhole(n3)
  await load.expectation()(n3)
})

test('compact leaves no dead values, and the status shows the files and the cache', async () => {
  // A read that writes a consistent value back leaves a dead record, so the keys are read first.
  await load.expectation()(n1)
  await anneal('repair', '--all', '--watch')
  await anneal('compact', '--watch')
  for (const node of cluster.nodes)
    assert.equal(await metricOf(node, 'anneal_value_files_dead_bytes'), 0)
  await load.expectation()(n1)
  await load.expectation()(n1)
  assert.ok((await metricOf(n1, 'anneal_value_cache_hits_total')) >= keys)
  assert.match(
    await anneal('status', '--all'),
    /live in files.*\nn1 +[\d.]+ MiB +[\d.]+ \w+ +\d+ of \d+ reads/i
  )
})

test('a flipped bit costs one value, which another replica supplies', async () => {
  await n3.end('SIGTERM')
  const [path] = valueFilesOf(n3)
  const bytes = readFileSync(path)
  bytes[bytes.length >> 1] ^= 1
  writeFileSync(path, bytes)
  await n3.start()
  assert.equal(await metricOf(n3, 'anneal_storage_salvaged_timestamp_seconds'), 0)
  await n3.until('finds the damage', async () => (await damaged()) > 0)
  assert.equal(await damaged(), 1)
  await assertHeals()
})

test('a start notices a short and a missing file, and does not wait for the scrub', async () => {
  const liveBytes = () => metricOf(n3, 'anneal_storage_live_bytes')
  const liveBefore = await liveBytes()
  await n3.end('SIGTERM')
  const [first, second] = valueFilesOf(n3)
  rmSync(first)
  truncateSync(second, 1000)
  await n3.start(['repair.scrubPeriodMs=0'])
  assert.ok((await metricOf(n3, 'anneal_storage_salvaged_timestamp_seconds')) > 0)
  await assertHeals()
  await load.expectation()(n3)
  assert.ok(Math.abs((await liveBytes()) - liveBefore) < 20_000, 'a healed value counts once')
})

test('a node whose folder of values is gone keeps its database aside, and is filled', async () => {
  await n3.end('SIGTERM')
  rmSync(join(n3.settings.data, 'db', 'values'), { recursive: true })
  await n3.start()
  assert.ok(existsSync(join(n3.settings.data, 'db.damaged')))
  await n3.logged(/has its data back/)
  await load.expectation()(n3)
})

test('the files shrink by themselves after deletes', async () => {
  const size = () => bytesIn(join(n1.settings.data, 'db', 'values'))
  const before = size()
  for (let key = 0; key < keys; key++) if (key % 4 > 0) await deleteKey(n1, key)
  await n1.until('has freed the space', () => size() < before / 2)
})
