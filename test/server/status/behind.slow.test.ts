import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseMetrics } from '../../support/parse-metrics.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

const text = { value: Buffer.from('again'), contentType: 'text/plain', meta: [] }
const withoutHints = ['hints.enabled=false', 'readRepair.mode=off']

async function start(settings: readonly string[], keys = 0): Promise<OperatedCluster> {
  const cluster = await OperatedCluster.start({ nodes: 3, partitions: 8, keys, settings })
  await cluster.sim.time.advance(30_000)
  return cluster
}

/** Scrapes a node twice, and returns what the second scrape says about a member. */
async function scrape(cluster: OperatedCluster, id: string, member: string) {
  const read = () => cluster.sim.settle(cluster.node(id).metrics.scrape().metrics())
  await read()
  await cluster.sim.time.advance(1000)
  const { samples } = parseMetrics(await read())
  const of = (name: string) => samples.get(`anneal_${name}{member="${member}"}`)
  return {
    rows: of('entropy_backlog_rows'),
    partitions: of('repair_differing_partitions'),
    seconds: of('repair_catch_up_seconds'),
    equalPairs: samples.get('anneal_repair_partitions{state="equal"}')
  }
}

async function setPause(cluster: OperatedCluster, action: 'pause' | 'resume'): Promise<void> {
  for (const { repair } of cluster.running) await cluster.sim.settle(repair.service[action]())
}

const whole = { rows: 0, partitions: 0, seconds: 0, equalPairs: 16 }

test('every node tells the new keys that a member lacks without hints, before and after its return', async () => {
  const cluster = await start(withoutHints)
  assert.deepEqual(await scrape(cluster, 'n1', 'n3'), whole)
  await setPause(cluster, 'pause')
  await cluster.kill('n3')
  assert.equal((await scrape(cluster, 'n1', 'n3')).rows, undefined)
  for (let i = 0; i < 100; i++) await cluster.put(i % 2 === 0 ? 'n1' : 'n2')
  const behind = { rows: 100, partitions: 8, seconds: undefined, equalPairs: 8 }
  assert.deepEqual(await scrape(cluster, 'n1', 'n3'), behind)
  assert.deepEqual(await scrape(cluster, 'n1', 'n2'), { ...whole, equalPairs: 8 })
  await cluster.startNodes('n3')
  assert.deepEqual(await scrape(cluster, 'n2', 'n3'), behind)
  assert.deepEqual(await scrape(cluster, 'n3', 'n3'), { ...behind, equalPairs: 0 })
  await setPause(cluster, 'resume')
  await cluster.until('n3 has all rows', () => cluster.rowsOn('n3') === 100)
  for (const id of ['n1', 'n2', 'n3']) assert.equal((await scrape(cluster, id, 'n3')).rows, 0)
})

test('missed overwrites without hints never look like equal replicas, and count no row twice', async () => {
  const cluster = await start(withoutHints, 1)
  await setPause(cluster, 'pause')
  await cluster.kill('n3')
  for (let i = 0; i < 20; i++)
    await cluster.sim.settle(cluster.node('n1').data.put('b', 'key-0', text))
  const behind = { rows: 1, partitions: 1, seconds: undefined }
  assert.deepEqual(await scrape(cluster, 'n2', 'n3'), { ...behind, equalPairs: 8 })
  await cluster.startNodes('n3')
  assert.deepEqual(await scrape(cluster, 'n2', 'n3'), { ...behind, equalPairs: 15 })
  // The coordinator stays paused, so it learns only from the others that n3 has the writes.
  await cluster.sim.settle(cluster.node('n2').repair.service.resume())
  await cluster.sim.time.advance(5000)
  assert.equal((await scrape(cluster, 'n1', 'n3')).rows, 0)
})

test('hints tell the rows, but not their partitions', async () => {
  const cluster = await start([])
  await cluster.kill('n3')
  for (let i = 0; i < 30; i++) await cluster.put('n1')
  const behind = { rows: 30, partitions: undefined, seconds: undefined, equalPairs: 8 }
  assert.deepEqual(await scrape(cluster, 'n2', 'n3'), behind)
})

test('a node that is cut off answers a scrape, and claims no backlog of 0', async () => {
  const cluster = await start([])
  assert.deepEqual(await scrape(cluster, 'n1', 'n1'), whole)
  await cluster.kill('n2', 'n3')
  for (const member of ['n1', 'n2'])
    assert.equal((await scrape(cluster, 'n1', member)).rows, undefined)
})

test('a scrape asks only the partners of its node', async (t) => {
  const cluster = await OperatedCluster.start({ initialMembers: 12, nodes: 12, keys: 0 })
  const asked = cluster.running.map(({ overview }) => t.mock.method(overview, 'answerStatus'))
  await scrape(cluster, 'n1', 'n1')
  const ids = cluster.running.flatMap(({ id }, i) => (asked[i]?.mock.callCount() ? id : []))
  const { partners } = cluster.node('n1').repair.service
  assert.ok(partners.length < 11, `${partners}`)
  assert.deepEqual(ids.sort(), partners.sort())
})

for (const settings of [[], withoutHints]) {
  test(`no estimate of a healing of a minute is wrong by a factor of two, with [${settings}]`, async () => {
    const cluster = await start([...settings, 'repair.maxBytesPerSecond=64KiB'])
    const { time } = cluster.sim
    await cluster.kill('n3')
    const value = Buffer.alloc(3000)
    const { data } = cluster.node('n1')
    for (let i = 0; i < 1200; i += 100) {
      const keys = Array.from({ length: 100 }, (_, j) => `key-${i + j}`)
      await cluster.sim.settle(
        Promise.all(keys.map((key) => data.put('b', key, { ...text, value })))
      )
    }
    await cluster.startNodes('n3')
    const fromMs = time.nowMs
    const estimates: { atMs: number; seconds: number | undefined }[] = []
    while (cluster.rowsOn('n3') < 1200) {
      const { seconds } = await scrape(cluster, 'n2', 'n3')
      estimates.push({ atMs: time.nowMs, seconds })
    }
    // The last seconds are shorter than the age of a refresh.
    for (const { atMs, seconds } of estimates.slice(0, -5)) {
      const ratio = seconds === undefined ? null : (1000 * seconds) / (time.nowMs - atMs)
      const mayBeAbsent = atMs < (fromMs + time.nowMs) / 2
      assert.ok(
        ratio === null ? mayBeAbsent : ratio > 0.5 && ratio < 2,
        `${ratio} after ${atMs - fromMs} ms`
      )
    }
    assert.ok(estimates.length > 30, `${estimates.length} s`)
  })
}
