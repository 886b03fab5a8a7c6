import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noBytes } from '../../../core/bytes.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { ChangeFunction } from '../../../server/paxos/command.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { reportedFullDisk } from '../../simulator/consistent/replica-checks.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const count: ChangeFunction = {
  name: 'count',
  isReadOnly: false,
  apply(current) {
    const bytes = Buffer.from(String(Number(Buffer.from(current?.bytes ?? noBytes).toString()) + 1))
    return { next: { bytes, contentType: 'text/plain', meta: [], expiresAtMs: 0 }, result: bytes }
  }
}

async function startCluster(nodes: number) {
  const cluster = new SimCluster({ seed: 'commands', nodes, settings: ['repair.intervalMs=2000'] })
  cluster.onNodeUp = ({ node }) => node?.requests.commands.register([count])
  assert.ok(await cluster.start())
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'c', { type: 'consistent' }))
  const increment = async (index: number, name: string) => {
    const { data, requests, clock } = cluster.nodeAt(index)
    const command = { change: count, argument: noBytes }
    const { result } = await requests.commands.run(
      data.checkKey('c', name),
      command,
      ownRequest(clock, 8000)
    )
    return Number(Buffer.from(result).toString())
  }
  const names = Array.from({ length: 24 }, (_, i) => `k${i}`)
  const expectAll = async (index: number, expected: number) => {
    const counts = await cluster.settle(Promise.all(names.map((name) => increment(index, name))))
    assert.deepEqual(new Set(counts), new Set([expected]))
  }
  return { cluster, increment, expectAll }
}

test('concurrent commands through all nodes happen one after the other', async () => {
  const { cluster, increment } = await startCluster(5)
  const turns = Array.from({ length: 50 }, (_, i) => i + 1)
  const counts = await cluster.settle(Promise.all(turns.map((i) => increment(i % 5, 'k'))))
  assert.deepEqual(
    counts.sort((a, b) => a - b),
    turns
  )
})

test('a command that times out while its change function waits has no effect', async () => {
  const { cluster, increment } = await startCluster(3)
  const gate = Promise.withResolvers<void>()
  const slow: ChangeFunction = {
    ...count,
    name: 'slow count',
    apply: (...args) => gate.promise.then(() => count.apply(...args))
  }
  for (const { node } of cluster.nodes) node?.requests.commands.register([slow])
  assert.equal(await cluster.settle(increment(0, 'k')), 1)
  const { data, requests, clock } = cluster.nodeAt(0)
  const run = (timeoutMs: number) =>
    requests.commands.run(
      data.checkKey('c', 'k'),
      { change: slow, argument: noBytes },
      ownRequest(clock, timeoutMs)
    )
  const [impatient, patient] = [run(200), run(8000)]
  await assert.rejects(cluster.settle(impatient))
  gate.resolve()
  assert.equal(Buffer.from((await cluster.settle(patient)).result).toString(), '2')
  assert.equal(await cluster.settle(increment(1, 'k')), 3)
})

test('commands go on while each node crashes in turn, and the ballots settle afterwards', async () => {
  const { cluster, expectAll } = await startCluster(3)
  let expected = 0
  await expectAll(0, ++expected)
  for (const [i, host] of cluster.nodes.entries()) {
    host.crash()
    const other = cluster.nodeAt((i + 1) % 3)
    await cluster.time.runUntil(
      () => cluster.nodes.every(({ node }) => !node?.peers.isUp(host.id)),
      10_000
    )
    assert.ok(!other.peers.isUp(host.id))
    await expectAll((i + 1) % 3, ++expected)
    void host.start()
    assert.ok(
      await cluster.time.runUntil(
        () => host.node?.lifecycle.readiness().every(({ ok }) => ok) === true,
        4000
      )
    )
    await expectAll(i, ++expected)
  }
  const partitions = Array.from({ length: cluster.partitions }, (_, i) => i)
  const isSettled = () =>
    cluster.nodes.every(({ node }) =>
      partitions.every((one) => node?.replica.ballots.proofStampOf(one))
    )
  assert.ok(await cluster.time.runUntil(isSettled, 20_000))
})

test('an idle cluster accepts commands within a measurement and three heartbeats after its disks have room again', async () => {
  const { cluster, increment, expectAll } = await startCluster(3)
  await expectAll(0, 1)
  for (const { disk } of cluster.nodes) disk.freeBytes = 20 * 2 ** 20
  await cluster.time.advance(5000)
  await assert.rejects(cluster.settle(increment(0, 'k0')), { code: 'disk_full' })
  await cluster.time.advance(15_000)
  for (const { disk } of cluster.nodes) disk.empty()
  await cluster.time.advance(2000 + 3 * 1000)
  assert.equal(reportedFullDisk(cluster), null)
  await expectAll(0, 2)
})
