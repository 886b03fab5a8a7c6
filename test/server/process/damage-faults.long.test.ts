import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { cp, open, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, beforeEach, test } from 'node:test'
import { Level } from 'level'
import { checkTable } from '../../../storage/leveldb/files/check-table.ts'
import { readLevelManifest } from '../../../storage/leveldb/files/manifest.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { ServerProcess } from '../../processes/harness/server-process.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { valueFilesOf } from '../../storage/values/overwrites.ts'
import { sendJson } from '../../support/http-request.ts'
import { call, describe, get, put } from '../../support/kv-client.ts'
import { treesOf } from '../../support/repair-calls.ts'

// Small tables, so that there are some to damage beside the log.
const settings = ['storage.writeBufferBytes=64KiB', 'readRepair.probability=1']
const flipsPerFile = 12
/** Allows for the retry of anti-entropy sessions that began before both nodes were ready. */
const healSeconds = 30

let cluster: ClusterProcess
let victim: ServerProcess

before(async () => {
  cluster = await ClusterProcess.start({ set: settings })
  victim = cluster.node(1)
})

after(() => cluster?.stop())

beforeEach(async () => {
  if (!victim.isRunning) victim.spawn()
  await cluster.settled()
})

const values: Record<string, Buffer> = {
  'a value within its row': Buffer.from('a value that is not to be changed'),
  'a value in a file': randomBytes(20_000)
}

/** Changes one byte of a stored value. Returns the number of rows and value files that held it. */
async function flipIn(value: Buffer): Promise<number> {
  const level = new Level<Buffer, Buffer>(join(victim.settings.data, 'db'), {
    keyEncoding: 'buffer',
    valueEncoding: 'buffer'
  })
  let flipped = 0
  try {
    for await (const [key, row] of level.iterator()) {
      const at = row.indexOf(value)
      if (at < 0) continue
      const damaged = Buffer.from(row)
      damaged[at + 5] = (damaged[at + 5] ?? 0) ^ 1
      await level.put(key, damaged)
      flipped++
    }
  } finally {
    await level.close()
  }
  for (const path of valueFilesOf(victim)) {
    const bytes = await readFile(path)
    const at = bytes.indexOf(value)
    if (at < 0) continue
    bytes[at + 5] = (bytes[at + 5] ?? 0) ^ 1
    await writeFile(path, bytes)
    flipped++
  }
  return flipped
}

async function damagedRows(): Promise<number> {
  const { body } = await call(victim.url, '/metrics')
  return Number(/^anneal_storage_damaged_rows_total (\d+)/m.exec(body.toString())?.[1])
}

async function localState(path: string): Promise<string> {
  const { body } = await call(victim.url, `/admin/keys/${path}?local=true`)
  const inspected = JSON.parse(body.toString()) as { replicas: { state: string }[] }
  return inspected.replicas.map(({ state }) => state).join()
}

for (const [what, value] of Object.entries(values)) {
  test(`${what} with a flipped bit is never served, and healed by a read`, async () => {
    const path = `damage/${value.length}`
    const written = await put(victim.url, `/kv/${path}?w=all`, value)
    assert.equal(written.status, 204, describe(written))
    await victim.end('SIGTERM')
    assert.equal(await flipIn(value), 1)
    const from = victim.log.length
    await victim.start()
    await cluster.settled()
    for (const node of [...cluster.nodes].reverse()) {
      const read = await get(node.url, `/kv/${path}`)
      assert.ok(read.status === 200 && read.body.equals(value), `${node.id}: ${describe(read)}`)
    }
    const line = await victim.logged(/damaged/, from)
    assert.equal(line['level'], 'error')
    assert.deepEqual([line['bucket'], line['key']], ['damage', '[redacted]'])
    assert.ok((await damagedRows()) > 0)
    await victim.until('was healed', async () => {
      const alone = await get(victim.url, `/kv/${path}?r=1`)
      return alone.status === 200 && (await localState(path)) === 'ok'
    })
    const found = await damagedRows()
    const healed = await get(victim.url, `/kv/${path}?r=1`)
    assert.ok(healed.body.equals(value))
    assert.equal(await damagedRows(), found, 'a healed row was found damaged once more')
  })
}

test('whatever bits of its files flip, a node serves no wrong value, and heals', async () => {
  const random = new SeededRandom(process.env['ANNEAL_TEST_SEED'] ?? '4')
  const keys = Array.from({ length: 300 }, (_, i) => `/kv/flips/${i}`)
  const textOf = (key: string) => `${key} `.repeat(20)
  await Promise.all(keys.map((key) => put(victim.url, `${key}?w=all`, textOf(key))))
  await victim.end('SIGTERM')
  const database = join(victim.settings.data, 'db')
  const files = (await readdir(database)).filter((name) => /\.(ldb|log)$/.test(name))
  assert.ok(
    files.some((name) => name.endsWith('.ldb')) && files.some((name) => name.endsWith('.log'))
  )
  for (const file of files) await flipBits(join(database, file), random)
  const from = victim.log.length
  await victim.start()
  await victim.logged(/was set aside/, from)
  await cluster.settled()
  for (const key of keys) {
    const read = await get(victim.url, key)
    assert.ok(read.status === 200 && read.body.toString() === textOf(key), describe(read))
  }
})

test('a node that meets blocks that cannot be read sets its database aside, and heals', async () => {
  const keys = Array.from({ length: 600 }, (_, i) => `/kv/blocks/${i}`)
  const textOf = (key: string) => `${key} `.repeat(30)
  await Promise.all(keys.map((key) => put(victim.url, `${key}?w=all`, textOf(key))))
  await victim.end('SIGTERM')
  const database = join(victim.settings.data, 'db')
  for (const name of await readdir(database)) {
    const path = join(database, name)
    const { size } = await stat(path)
    if (!name.endsWith('.ldb') || size < 8192) continue
    const file = await open(path, 'r+')
    await file.write(Buffer.alloc(1000, 0xff), 0, 1000, Math.floor(size * 0.3))
    await file.close()
  }
  const from = victim.log.length
  victim.spawn()
  const { pid } = victim
  await victim.logged(/was set aside/, from)
  await victim.waitReady()
  await cluster.settled()
  await victim.until(
    'is equal to the others',
    async () => {
      const all = await Promise.all(cluster.nodes.map((node) => treesOf(node)))
      const roots = all.map((trees) => trees.map(({ root }) => root).join())
      return roots.every((each) => each === roots[0])
    },
    healSeconds
  )
  assert.equal(victim.pid, pid, 'it is the same process')
  assert.match(
    (await call(victim.url, '/metrics')).body.toString(),
    /storage_salvaged_timestamp_seconds [1-9]/
  )
  await victim.logged(/has its data back/, from)
})

test('a node that has set its database aside founds no cluster, even without seeds and peers', async (t) => {
  await victim.end('SIGTERM')
  const data = `${victim.settings.data}.alone`
  await cp(victim.settings.data, data, { recursive: true })
  await rm(join(data, 'db', 'CURRENT'))
  const [http, peer] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  assert.ok(http !== undefined && peer !== undefined)
  const set = ['cluster.foundingDelayMs=0']
  const alone = new ServerProcess({ id: victim.id, data, http, peer, seeds: [], set })
  t.after(() => alone.end('SIGKILL').then(() => rm(data, { recursive: true })))
  for (let start = 0; start < 2; start++) {
    const from = alone.log.length
    alone.spawn()
    await alone.logged(/^serving/, from)
    const { body } = await call(alone.url, '/readyz?verbose')
    assert.match(body.toString(), /has set its damaged database aside/)
    await alone.end('SIGKILL')
  }
})

for (const [finder, periodMs] of Object.entries({ 'the scrub': 1000, 'a verification': 0 })) {
  test(`${finder} finds a filter that goes bad under a running node, and no row is lost`, async (t) => {
    const set = ['replication.n=1', `repair.scrubPeriodMs=${periodMs}`]
    const alone = await ClusterProcess.start({ nodes: 1, set })
    t.after(() => alone.stop())
    const node = alone.node(1)
    await sendJson(node.url, 'PUT', '/buckets/counters', { type: 'consistent' })
    assert.equal((await put(node.url, '/kv/counters/k', '1000')).status, 204)
    // A start turns the log into a table.
    await node.end('SIGKILL')
    await node.start()
    const database = join(node.settings.data, 'db')
    const [name, bytes] = [...(await readLevelManifest(database)).tables].at(-1) ?? assert.fail()
    const [filter = assert.fail()] = (await checkTable(join(database, name), bytes)).filter
    const file = await open(join(database, name), 'r+')
    await file.write(Buffer.alloc(filter.size >> 1), { position: filter.offset })
    await file.close()
    if (periodMs === 0) await call(node.url, '/admin/trees?verify=true').catch(() => {})
    const found = await node.logged(/files of the database are damaged/)
    assert.match(String(found['reason']), /fails its checksum/)
    assert.equal(await node.ended, 1)
    assert.equal((await runAnneal(['salvage', '--data', node.settings.data])).exitCode, 0)
    await node.start()
    const answer = await call(node.url, '/kv/counters/k/increment', { method: 'POST' })
    assert.equal(answer.body.toString(), '1001', describe(answer))
  })
}

async function flipBits(path: string, random: SeededRandom): Promise<void> {
  const { size } = await stat(path)
  const file = await open(path, 'r+')
  try {
    const byte = Buffer.alloc(1)
    for (let i = 0; i < flipsPerFile; i++) {
      const at = random.int(size)
      await file.read(byte, 0, 1, at)
      byte[0] = (byte[0] ?? 0) ^ (1 << random.int(8))
      await file.write(byte, 0, 1, at)
    }
  } finally {
    await file.close()
  }
}
