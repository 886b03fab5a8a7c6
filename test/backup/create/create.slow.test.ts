import assert from 'node:assert/strict'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { pause } from '../../../core/waiting.ts'
import { inspectKey } from '../../../server/admin/key-inspection.ts'
import type { PutRequest } from '../../../server/data/data-request.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import {
  contentOf,
  create,
  filesIn,
  finish,
  runUntil,
  succeed,
  temporaryTarget
} from '../backed-up-cluster.ts'

const dayMs = 86_400_000
const withoutRepair = ['repair.enabled=false', 'readRepair.mode=off']

function put(
  cluster: OperatedCluster,
  key: string,
  text: string,
  more: Partial<PutRequest> = {},
  node = 'n1'
) {
  const request = { value: Buffer.from(text), contentType: 'text/plain', meta: [], ...more }
  return cluster.sim.settle(cluster.node(node).data.put('b', key, request))
}

async function assertHoldsAll(target: string, keys: readonly string[]): Promise<void> {
  const content = await contentOf(target)
  for (const key of keys) assert.ok(content.get(key)?.includes(key), key)
}

test('a later backup sends only the changed leaves, from any node', async (t) => {
  const [cluster, target] = [await OperatedCluster.start(), temporaryTarget(t)]
  assert.equal((await create(cluster, { target })).rowsSent, 60)
  assert.equal((await create(cluster, { target }, 'n2')).rowsSent, 0)
  await put(cluster, 'key-1', 'sibling', { w: 'all' })
  await cluster.sim.settle(cluster.node('n1').data.delete('b', 'key-2', { w: 'all' }))
  const { rowsSent } = await create(cluster, { target }, 'n3')
  assert.ok(rowsSent >= 1 && rowsSent <= 4, `${rowsSent} rows`)
  const content = await contentOf(target)
  assert.deepEqual(content.get('key-1'), ['key-1', 'sibling'])
  assert.deepEqual(content.get('key-2') ?? [], [])
  assert.equal((await create(cluster, { target, full: true })).rowsSent >= 59, true)
})

test('values that fill several responses arrive whole', async (t) => {
  const cluster = await OperatedCluster.start({ keys: 0, partitions: 8 })
  const target = temporaryTarget(t)
  const textOf = (i: number) => String(i).repeat(500_000)
  const first = (i: number) => cluster.node('n1').data.checkKey('b', `k${i}`).ringPosition[0] ?? 0
  const inOnePartition = [...Array(100).keys()].filter((i) => i > 9 && first(i) < 32).slice(0, 7)
  for (const i of inOnePartition) await put(cluster, `k${i}`, textOf(i), { w: 'all' })
  await create(cluster, { target })
  const content = await contentOf(target)
  assert.equal(content.size, 7)
  for (const i of inOnePartition) assert.ok(content.get(`k${i}`)?.[0] === textOf(i))
})

test('a leaf that changes after the comparison is stored once, and the rest of its block too', async (t) => {
  const cluster = await OperatedCluster.start({ keys: 60, partitions: 8 })
  const target = temporaryTarget(t)
  const [changed = ''] = cluster.keys
  const { data, trees } = cluster.node('n1')
  const { partition } = trees.leafOf(data.checkKey('b', changed))
  let writing: Promise<unknown> | undefined
  for (const { backup } of cluster.running) {
    const answer = backup.leaves.readLeaves.bind(backup.leaves)
    backup.leaves.readLeaves = async (request, asking) => {
      const sibling = { value: Buffer.from('late'), contentType: 'text/plain', meta: [] }
      if (request.partition === partition) {
        writing ??= data.put('b', changed, { ...sibling, w: 'all' })
        await writing
      }
      return answer(request, asking)
    }
  }
  assert.equal((await create(cluster, { target })).rowsSent, 60)
  assert.deepEqual((await contentOf(target)).get(changed), [changed, 'late'])
  await assertHoldsAll(target, cluster.keys)
})

test('the budget counts the scans of the replicas, and all rows on the node that writes the packs', async (t) => {
  const cluster = await OperatedCluster.start({ keys: 60, partitions: 8, settings: withoutRepair })
  const scanMs = 50
  const longestMs = new Map<string, number>()
  for (const { id, store, timers, clock, repair } of cluster.running) {
    const scan = store.visitSlice.bind(store)
    store.visitSlice = (...args) => pause(timers, scanMs).then(() => scan(...args))
    t.mock.method(repair.governor.budget.routine, 'worked', (sinceMs: number) => {
      longestMs.set(id, Math.max(longestMs.get(id) ?? 0, clock.monotonic() - sinceMs))
    })
  }
  const { budget } = cluster.node('n1').repair.governor
  const giveWay = t.mock.method(budget.routine, 'giveWay')
  const before = budget.takenBytes.all
  await create(cluster, { target: temporaryTarget(t) })
  assert.deepEqual(
    [...longestMs.values()].map((ms) => ms >= scanMs),
    [true, true, true]
  )
  assert.notEqual(giveWay.mock.callCount(), 0)
  assert.ok(budget.takenBytes.all > before)
})

test('replicas that differ are merged', async (t) => {
  const cluster = await OperatedCluster.start({
    settings: [...withoutRepair, 'hints.enabled=false']
  })
  const target = temporaryTarget(t)
  for (const [writer, ...others] of [
    ['n1', 'n2', 'n3'],
    ['n3', 'n1', 'n2']
  ] as const) {
    await cluster.kill(...others)
    await put(cluster, 'both', writer, { w: 1 }, writer)
    for (let i = 0; i < 8; i++)
      await put(cluster, `${writer}-${i}`, `${writer}-${i}`, { w: 1 }, writer)
    await cluster.startNodes(...others)
  }
  await create(cluster, { target }, 'n2')
  assert.deepEqual((await contentOf(target)).get('both'), ['n1', 'n3'])
  await assertHoldsAll(
    target,
    [...Array(8).keys()].flatMap((i) => [`n1-${i}`, `n3-${i}`])
  )
})

test('a write that only a fallback still holds is in the backup', async (t) => {
  const cluster = await OperatedCluster.start({
    initialMembers: 5,
    keys: 1,
    settings: withoutRepair
  })
  const target = temporaryTarget(t)
  const n1 = cluster.node('n1')
  const { data } = n1
  const { replicas } = await cluster.sim.settle(inspectKey(n1, data.checkKey('b', 'k'), 'all'))
  const [a = '', b = '', c = ''] = replicas.map(({ node }) => node)
  await cluster.kill(b, c)
  for (const node of cluster.running) node.handoff.delivery.close()
  await put(cluster, 'k', 'k', {}, a)
  await cluster.startNodes(b, c)
  await cluster.kill(a)
  const { notes } = await create(cluster, { target }, b)
  await assertHoldsAll(target, ['k'])
  assert.match(notes.join(), new RegExp(`replica ${a} did not always answer`))
})

test('a backup holds every earlier write while keys change, members change and a node dies', async (t) => {
  const cluster = await OperatedCluster.start({ keys: 150 })
  const target = temporaryTarget(t)
  await cluster.startNodes('n4', 'n5')
  await cluster.commit({ join: ['n4', 'n5'], leave: ['n2'] })
  const phases = new Set<string>()
  for (let round = 0; round < 2 || cluster.node('n1').cluster.ring.phase !== 'settled'; round++) {
    const before = [...cluster.keys]
    const job = cluster.node('n1').backup.jobs.create({ target, full: true })
    for (let i = 0; job.state === 'running'; i++) {
      phases.add(cluster.node('n1').cluster.ring.phase)
      await put(cluster, `hot-${i % 20}`, 'x', {
        conditions: {}
      })
      if (i % 10 === 0) await cluster.put('n1')
      let ticks = 3
      await runUntil(cluster, () => ticks-- === 0)
    }
    await succeed(cluster, job)
    await assertHoldsAll(target, before)
  }
  assert.ok(phases.has('filling') && phases.size > 1, [...phases].join())
  const job = cluster.node('n1').backup.jobs.create({ target, full: true })
  await runUntil(cluster, () => job.counts.rowsSent > 0)
  cluster.host('n4').crash()
  await succeed(cluster, job)
  await assertHoldsAll(target, cluster.keys)
})

test('without enough replicas a backup says what it waits for, and leaves no manifest', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 5 }), temporaryTarget(t)]
  await cluster.kill('n2', 'n3')
  const job = cluster.node('n1').backup.jobs.create({ target })
  await runUntil(cluster, () => job.reason !== null)
  assert.match(job.reason ?? '', /cannot be read \(n2: it is down; n3: it is down\)/)
  job.cancel('enough')
  assert.equal((await finish(cluster, job)).state, 'cancelled')
  assert.deepEqual([await filesIn(target, 'manifests'), await filesIn(target, 'locks')], [[], []])
})

test('an interrupted backup continues, and two at once take turns', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 100 }), temporaryTarget(t)]
  const job = cluster.node('n1').backup.jobs.create({ target, maxBytesPerSecond: 4096 })
  await runUntil(cluster, () => job.counts.rowsSent > 0)
  job.cancel('enough')
  const { rowsSent } = await finish(cluster, job)
  assert.deepEqual(await filesIn(target, 'manifests'), [])
  const both = await Promise.all(
    ['n2', 'n3'].map((id) => cluster.node(id).backup.jobs.create({ target, keep: '1' }))
  )
  await runUntil(cluster, () => both.every(({ state }) => state !== 'running'))
  assert.deepEqual(
    both.map(({ state }) => state),
    ['done', 'done']
  )
  assert.deepEqual(
    both.map(({ counts }) => counts.rowsSent).sort((a, b) => a - b),
    [0, 100 - rowsSent]
  )
  assert.equal((await filesIn(target, 'manifests')).length, 1)
  await assertHoldsAll(target, cluster.keys)
})

test('retention frees a pack that is mostly dead, and touches no other file', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 20 }), temporaryTarget(t)]
  await create(cluster, { target })
  const [first = ''] = await filesIn(target, 'packs')
  await writeFile(join(target, 'packs', 'notes.txt'), 'mine')
  for (const key of cluster.keys.slice(0, 15)) await put(cluster, key, 'more', { w: 'all' })
  await create(cluster, { target, keep: '1' })
  assert.ok((await filesIn(target, 'packs')).includes(first), 'a quarter of it is still used')
  assert.equal((await create(cluster, { target, keep: '1' })).rowsSent, 5)
  const packs = await filesIn(target, 'packs')
  assert.ok(!packs.includes(first) && packs.includes('notes.txt'), packs.join())
  await assertHoldsAll(target, cluster.keys)
})

test('a backup replaces a missing pack, and keeps the backups of another cluster', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 10 }), temporaryTarget(t)]
  await create(cluster, { target })
  await rm(join(target, 'packs', (await filesIn(target, 'packs'))[0] ?? ''))
  const { rowsSent, notes, backup } = await create(cluster, { target, keep: '1' })
  assert.equal(rowsSent, 10)
  assert.match(notes.join(), /is not used again: it is missing/)
  const other = await OperatedCluster.start({ seed: 2, keys: 1 })
  assert.deepEqual((await create(other, { target, keep: '1' })).removed, [])
  await succeed(other, other.node('n1').backup.jobs.verify({ target }))
  const refused = await finish(other, other.node('n1').backup.jobs.restore({ target }))
  assert.match(refused.reason ?? '', new RegExp(`choose with .* or --backup ${backup}`))
  // The newest backup is the other cluster's, as it is after a copy of this one ran its schedule.
  const asked = await finish(cluster, cluster.node('n1').backup.jobs.restore({ target }))
  assert.match(asked.reason ?? '', new RegExp(`choose with .* or --backup ${backup}`))
})

test('one node runs each scheduled backup, and every node knows its age', async (t) => {
  const target = temporaryTarget(t)
  const schedule = [`backup.target=${target}`]
  const cluster = await OperatedCluster.start({
    keys: 3,
    settingsOf: { n2: schedule, n3: schedule }
  })
  const runs = () =>
    cluster.running.flatMap(({ id, backup }) =>
      backup.jobs.all.map(({ state }) => `${id} ${state}`)
    )
  const runOne = async (expected: readonly string[]) => {
    // The schedule reads the real target before it starts a job.
    await runUntil(cluster, () => runs().length > 0)
    await runUntil(cluster, () => runs().every((run) => !run.endsWith('running')))
    await cluster.sim.time.advance(30_000)
    assert.deepEqual(runs(), expected)
    for (const { backup } of cluster.running) assert.ok((backup.schedule.ageMs ?? 1e9) < dayMs / 2)
  }
  assert.equal(cluster.node('n1').backup.schedule.ageMs, null)
  await runOne(['n2 done'])
  await cluster.kill('n2')
  for (const host of cluster.sim.nodes) host.jumpClock(dayMs)
  await runOne(['n3 done'])
  await cluster.startNodes('n2')
  await cluster.sim.time.advance(30_000)
  assert.deepEqual(runs(), ['n3 done'])
  assert.ok((cluster.node('n2').backup.schedule.ageMs ?? 1e9) < dayMs / 2)
})

test('a long copy compares the replicas again, and reads leaves that changed meanwhile from only one', async (t) => {
  const cluster = await OperatedCluster.start({ keys: 0, partitions: 8, settings: withoutRepair })
  const target = temporaryTarget(t)
  const { data, trees } = cluster.node('n1')
  const placeOf = (key: string) => trees.leafOf(data.checkKey('b', key))
  const keys = Array.from({ length: 32_000 }, (_, i) => `k${i}`).filter(
    (key) => placeOf(key).partition === 0
  )
  const write = (key: string) =>
    data.put('b', key, { value: Buffer.from(key), contentType: 'text/plain', meta: [], w: 'all' })
  for (let from = 0; from < keys.length; from += 250)
    await cluster.sim.settle(Promise.all(keys.slice(from, from + 250).map(write)))
  const late = keys.filter((key) => placeOf(key).leaf >= 1000)
  const readers = new Set<string>()
  let writing: Promise<unknown> | undefined
  for (const { backup, id } of cluster.running) {
    const answer = backup.leaves.readLeaves.bind(backup.leaves)
    backup.leaves.readLeaves = async (request, asking) => {
      readers.add(id)
      writing ??= Promise.all(late.map(write))
      await writing
      return answer(request, asking)
    }
  }
  assert.equal((await create(cluster, { target })).rowsSent, keys.length)
  assert.equal(readers.size, 1)
  const content = await contentOf(target)
  for (const key of keys) assert.equal(content.get(key)?.length, late.includes(key) ? 2 : 1, key)
})
