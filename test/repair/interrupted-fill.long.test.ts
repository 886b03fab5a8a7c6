import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { differingPartitions } from '../../cli/demo/differing-partitions.ts'
import { AnnealClient } from '../../client/index.ts'
import { sum } from '../../core/lists.ts'
import { ClusterProcess, freePorts } from '../processes/harness/cluster-process.ts'
import { ServerProcess } from '../processes/harness/server-process.ts'
import { call, contextOf, get, put } from '../support/kv-client.ts'
import { parseMetrics } from '../support/parse-metrics.ts'
import { treesOf } from '../support/repair-calls.ts'

const partitions = 8
const loadedKeys = 4800
const keysPerBatch = 400
const set = [
  // A fill takes ten seconds, however slow the clients are.
  'repair.maxBytesPerSecond=524288',
  'repair.latencyTargetMs=60000',
  'repair.intervalMs=1000',
  'tombstones.graceMs=0',
  'readRepair.mode=off'
]

const clientOf = ({ url }: ServerProcess) =>
  new AnnealClient({ nodes: [url], ringAware: false, timeoutMs: 60_000 })

/** Changes each key at most once after loading it, and remembers what was acknowledged. */
class Clients {
  /** Null stands for a deleted key. A key whose write failed may have either value, and is left out. */
  readonly expected = new Map<string, string | null>()
  writes = 0
  #touched = 0

  async load(node: ServerProcess): Promise<void> {
    for (let i = 0; i < loadedKeys; i++) this.expected.set(`k${i}`, `k${i}`.padEnd(1000, '.'))
    for (const entries of this.#batches()) {
      const puts = entries.map(
        ([key, value]) => ({ op: 'put', bucket: 'b', key, value: value ?? '' }) as const
      )
      for (const { status } of await clientOf(node).batch(puts)) assert.equal(status, 204)
    }
  }

  /** Writes, overwrites and deletes a few keys through these nodes. The number is fixed, to bound the rows to ship. */
  async change(nodes: readonly ServerProcess[]): Promise<void> {
    for (let i = 0; i < 8; i++) {
      const { url = '' } = nodes[i % nodes.length] ?? {}
      await Promise.all([
        this.#write(url, `new${this.#touched}`, 'written'),
        this.#write(url, `k${this.#touched++}`, 'overwritten'),
        this.#write(url, `k${this.#touched++}`, null)
      ])
    }
  }

  async assertStored(node: ServerProcess): Promise<void> {
    for (const entries of this.#batches()) {
      const gets = entries.map(([key]) => ({ op: 'get', bucket: 'b', key }) as const)
      const results = await clientOf(node).batch(gets, { r: 'all' })
      for (const [i, [key, value]] of entries.entries()) {
        const { status, value: found = [] } = results[i] ?? {}
        const wanted = value === null ? [404, ''] : [200, value]
        assert.deepEqual([status, Buffer.from(found).toString()], wanted, key)
      }
    }
  }

  async #write(url: string, key: string, value: string | null): Promise<void> {
    const path = `/kv/b/${key}`
    const read = await get(url, path)
    if (read.status !== 200 && read.status !== 404) return
    const context = contextOf(read)
    this.writes++
    const { status } = await (value === null
      ? call(url, path, { method: 'DELETE', context })
      : put(url, path, value, context))
    if (status === 204) this.expected.set(key, value)
    else this.expected.delete(key)
  }

  *#batches() {
    const entries = [...this.expected]
    while (entries.length > 0) yield entries.splice(0, keysPerBatch)
  }
}

/** The rows that a node has received by repair since its start, by peer. Empty while the node does not listen. */
async function receivedBy(node: ServerProcess): Promise<Map<string, number>> {
  const { status, body } = await get(node.url, '/metrics')
  const samples = status === 200 ? [...parseMetrics(body.toString()).samples] : []
  return new Map(
    samples.flatMap(([name, rows]) => {
      const [, peer] = /^anneal_repair_rows_received_total\{peer="(.+)"\}$/.exec(name) ?? []
      return peer === undefined ? [] : [[peer, rows]]
    })
  )
}

describe('a fill whose receiver and source are killed', () => {
  const clients = new Clients()
  let cluster: ClusterProcess
  let receiver: ServerProcess

  before(async () => {
    cluster = await ClusterProcess.start({ nodes: 2, partitions, set })
    const [http = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    const data = join(cluster.directory, 'n3')
    receiver = new ServerProcess({ ...cluster.node(1).settings, id: 'n3', data, http, peer })
    await clients.load(cluster.node(1))
  })

  after(async () => {
    await receiver.end('SIGKILL')
    await cluster.stop()
  })

  /** Deletes some keys, and waits until no replica has a tombstone of any deleted key. */
  async function deleteAndCollect(): Promise<void> {
    await clients.change(cluster.nodes)
    const first = cluster.node(1)
    const deleted = [...clients.expected.keys()].filter((key) => clients.expected.get(key) === null)
    assert.ok(deleted.length > 0)
    for (const key of deleted) {
      await first.until(`has collected ${key}`, async () => {
        const { replicas } = await clientOf(first).key('b', key)
        return replicas.every(({ state }) => state === 'missing')
      })
    }
  }

  /** Kills the receiver at 30 % of the running fill, and its source at 60 %. The result counts the shipped rows. */
  async function interruptFill(): Promise<() => Promise<number>> {
    let beforeKill = 0
    const shipped = async () => beforeKill + sum([...(await receivedBy(receiver)).values()])
    const reach = async (share: number) => {
      const isReached = async () => (await shipped()) >= share * loadedKeys
      await receiver.until(`has received ${share} of the rows`, isReached)
    }
    const killUnderWrites = async (victim: ServerProcess) => {
      const writing = clients.change([...cluster.nodes, receiver])
      // On a busy machine, whole pages may have arrived that the receiver has yet to store. The kill loses those.
      const stored = sum((await treesOf(receiver)).map(({ keys }) => keys))
      const rows = await shipped()
      await victim.end('SIGKILL')
      assert.ok(rows < 0.9 * loadedKeys, `${victim.id} was killed too late, after ${rows} rows`)
      if (victim === receiver) beforeKill = Math.min(rows, stored)
      victim.spawn()
      await writing
    }
    await Promise.all([reach(0.3), clients.change(cluster.nodes)])
    await killUnderWrites(receiver)
    await reach(0.6)
    const [[sourceId] = []] = [...(await receivedBy(receiver))].sort(([, a], [, b]) => b - a)
    await killUnderWrites(cluster.nodes.find(({ id }) => id === sourceId) ?? assert.fail())
    await Promise.all([...cluster.nodes, receiver].map((node) => node.waitReady()))
    await clients.change([...cluster.nodes, receiver])
    return shipped
  }

  /** Interrupts the fill that `begin` causes, and checks its result. */
  async function assertSurvives(begin: () => Promise<unknown>): Promise<void> {
    await deleteAndCollect()
    const rows = sum((await treesOf(cluster.node(1))).map(({ keys }) => keys))
    const writesBefore = clients.writes
    await begin()
    const shipped = await interruptFill()

    await receiver.until('has the trees of the other replicas', async () => {
      if ((await clientOf(cluster.node(1)).membership()).change !== null) return false
      const nodes = [...cluster.nodes, receiver]
      const trees = (await Promise.all(nodes.map((node) => treesOf(node)))).flat()
      return trees.length === 3 * partitions && differingPartitions(trees).length === 0
    })
    for (const { verified } of await treesOf(receiver, true)) assert.equal(verified, true)
    // The receiver's rows equal those of the other replicas, so a read shows what it holds.
    await clients.assertStored(receiver)
    // Starting the interrupted partitions again would ship more than half a partition twice.
    const rowsMax = rows + (clients.writes - writesBefore) + rows / partitions / 2
    const total = await shipped()
    assert.ok(total <= rowsMax, `${total} rows were shipped to fill ${rows}`)
  }

  it('continues a join where it was, and neither loses nor resurrects a key', () =>
    assertSurvives(async () => {
      const admin = clientOf(cluster.node(1))
      await receiver.start()
      await receiver.until('is known', async () =>
        (await admin.membership()).members.some(({ id }) => id === receiver.id)
      )
      await admin.stageChange({ join: [receiver.id] })
      await admin.commitChange((await admin.planChange()).digest, { force: true })
    }))

  it('does the same for a wiped disk', () =>
    assertSurvives(async () => {
      await receiver.end('SIGKILL')
      await rm(receiver.settings.data, { recursive: true })
      receiver.spawn()
    }))
})
