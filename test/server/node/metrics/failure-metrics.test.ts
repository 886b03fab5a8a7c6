import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../../simulator/world/sim-node.ts'
import { parseMetrics } from '../../../support/parse-metrics.ts'

const request = { contentType: 'text/plain', meta: [], value: Buffer.from('x') }

/** Three nodes. The third missed the latest write of the key and has a full disk. */
class FailingCluster extends SimCluster {
  readonly #before = new Map<string, number>()

  constructor(settings: readonly string[]) {
    super({ seed: 3, nodes: 3, settings: ['repair.enabled=false', ...settings] })
  }

  get third(): SimNode {
    return this.nodes[2] as SimNode
  }

  async begin(): Promise<void> {
    assert.ok(await this.start())
    await this.settle(this.nodeAt(0).data.put('b', 'k', { ...request, w: 'all' }))
    await this.settle(this.third.stop())
    await this.settle(this.nodeAt(0).data.put('b', 'k', request))
    this.#fill(true)
    await this.settle(this.third.start())
    assert.ok(await this.untilReady(60_000))
    await this.time.advance(3000)
  }

  async makeRoom(): Promise<void> {
    this.#fill(false)
    await this.time.advance(10_000)
  }

  /** Returns the increase of a metric since the previous call. */
  async rise(index: number, name: string): Promise<number> {
    const text = await this.nodeAt(index).metrics.scrape().metrics()
    const value = parseMetrics(text).samples.get(name) ?? 0
    const before = this.#before.get(`${index} ${name}`) ?? 0
    this.#before.set(`${index} ${name}`, value)
    return value - before
  }

  // Changes only the reported free space; writes would still succeed.
  #fill(isFull: boolean): void {
    Object.defineProperty(this.third.disk, 'isFull', { value: isFull, configurable: true })
  }
}

describe('failure metrics', () => {
  it('count a read repair that was refused as failed, and the next one as repaired', async () => {
    const cluster = new FailingCluster(['hints.enabled=false', 'readRepair.mode=async'])
    await cluster.begin()
    const read = async () => {
      await cluster.settle(cluster.nodeAt(0).data.get('b', 'k', { r: 'all' }))
      await cluster.time.advance(6000)
      const names = ['repaired', 'failed'].map(
        (outcome) => `anneal_read_repairs_total{outcome="${outcome}"}`
      )
      return Promise.all(names.map((name) => cluster.rise(0, name)))
    }
    assert.equal(await cluster.rise(2, 'anneal_disk_writes_refused'), 1)
    assert.deepEqual(await read(), [0, 1])
    await cluster.makeRoom()
    assert.equal(await cluster.rise(2, 'anneal_disk_writes_refused'), -1)
    assert.deepEqual(await read(), [1, 0])
    assert.deepEqual(await read(), [0, 0])
  })

  it('count a hint as delivered only once its target has taken it', async () => {
    const cluster = new FailingCluster(['readRepair.mode=off'])
    await cluster.begin()
    const delivered = 'anneal_hints_delivered_total'
    assert.equal(await cluster.rise(0, delivered), 0)
    assert.equal(await cluster.rise(0, 'anneal_hints{target="n3"}'), 1)
    await cluster.makeRoom()
    const isDelivered = () => cluster.nodeAt(0).handoff.store.backlog().length === 0
    assert.ok(await cluster.time.runUntil(isDelivered, 120_000))
    assert.equal(await cluster.rise(0, delivered), 1)
    assert.equal(await cluster.rise(0, 'anneal_hints{target="n3"}'), -1)
  })

  it('count a session whose peer dies as failed, and show the peer as down', async () => {
    const cluster = new FailingCluster(['hints.enabled=false', 'readRepair.mode=off'])
    await cluster.begin()
    await cluster.makeRoom()
    const { runs } = cluster.nodeAt(0).repair.service
    const count = (outcome: string) =>
      cluster.rise(0, `anneal_repair_sessions_total{peer="n3",outcome="${outcome}"}`)
    const start = () => runs.start({ mode: 'incremental', dryRun: false, partitions: null }).id
    const id = start()
    const isUnderWay = () => cluster.nodeAt(0).repair.service.outgoing.isRunningWith('n3')
    assert.ok(await cluster.time.runUntil(isUnderWay, 10_000))
    cluster.third.crash()
    assert.ok(await cluster.time.runUntil(() => runs.status(id).state !== 'running', 120_000))
    assert.equal(await count('done'), 0)
    assert.ok((await count('failed')) > 0)
    assert.equal(await cluster.rise(0, 'anneal_repair_rows_sent_total{peer="n3"}'), 0)
    assert.equal(await cluster.rise(0, 'anneal_peer_up{peer="n3"}'), 0)
    await cluster.settle(cluster.third.start())
    assert.ok(await cluster.untilReady(60_000))
    const next = start()
    assert.ok(await cluster.time.runUntil(() => runs.status(next).state === 'done', 120_000))
    assert.deepEqual([await count('done'), await count('failed')], [1, 0])
    assert.equal(await cluster.rise(0, 'anneal_repair_rows_sent_total{peer="n3"}'), 1)
    assert.equal(await cluster.rise(0, 'anneal_peer_up{peer="n3"}'), 1)
  })
})

describe('the metrics of a healthy cluster', () => {
  /** Lists the series that match and are above 0 on some node. */
  async function raised(cluster: SimCluster, pattern: RegExp): Promise<string[]> {
    const texts = cluster.nodes.map((_, i) => cluster.nodeAt(i).metrics.scrape().metrics())
    return (await Promise.all(texts))
      .flatMap((text) => [...parseMetrics(text).samples])
      .flatMap(([series, value]) => (pattern.test(series) && value > 0 ? [series] : []))
  }

  it('count no read repair for the writes of a hot key that are still in flight', async () => {
    const cluster = new SimCluster({ seed: 3, nodes: 3 })
    assert.ok(await cluster.start())
    const use = async (index: number) => {
      const { data } = cluster.nodeAt(index)
      for (let i = 0; i < 50; i++) {
        if (index === 0) await data.put('b', 'hot', request).then(() => data.delete('b', 'hot', {}))
        else await data.get('b', 'hot', { r: 'all' })
      }
    }
    await cluster.settle(Promise.all([0, 1, 2].map(use)))
    await cluster.time.advance(6000)
    assert.notDeepEqual(await raised(cluster, /^anneal_peer_requests_total.*read_repair/), [])
    assert.deepEqual(await raised(cluster, /^anneal_read_repairs_total/), [])
  })

  it('count no failure if a peer is too busy for a session', async () => {
    const settings = ['repair.concurrency=1', 'repair.intervalMs=1000']
    const cluster = new SimCluster({ seed: 3, nodes: 7, settings })
    assert.ok(await cluster.start())
    await cluster.time.advance(20_000)
    assert.notDeepEqual(await raised(cluster, /^anneal_repair_sessions_total.*busy/), [])
    assert.deepEqual(await raised(cluster, /^anneal_repair_.*fail/), [])
  })
})
