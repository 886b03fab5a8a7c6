import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { bodiesIn } from '../../../simulator/world/sent-messages.ts'
import { FarCluster, roundTripMs } from './far-cluster.ts'

const eu = ['n1', 'n2', 'n3']
const us = ['n4', 'n5', 'n6']
const names = Array.from({ length: 40 }, (_, i) => `k${i}`)

function twoRegions(settings: readonly string[] = [], usNodes = 3): Promise<FarCluster> {
  const regions = [...eu.map(() => 'eu'), ...Array<string>(usNodes).fill('us')]
  return FarCluster.open({ regions, settings: ['repair.enabled=false', ...settings] })
}

function writeAll(cluster: FarCluster, options = {}) {
  return cluster.sim.settle(Promise.all(names.map((name) => cluster.write('n1', name, options))))
}

function sentToUs(cluster: FarCluster): number {
  return us.reduce((sum, id) => sum + cluster.node('n1').peers.traffic.with(id).sent.bytes, 0)
}

async function cutOffUs(cluster: FarCluster): Promise<void> {
  cluster.cutOff('us')
  await cluster.sim.time.advance(12_000)
}

describe('a write', () => {
  it('crosses once, in a batch, and the client does not wait for it', async () => {
    const cluster = await twoRegions()
    let messages = 0
    cluster.sim.network.onReceive = (_from, _to, _message, about) => {
      if (about?.method.localName === 'relay') messages++
    }
    // Shorter than the round trip, and no reason to give up on the other region.
    for (const name of names) await cluster.sim.settle(cluster.write('n1', name, { timeoutMs: 50 }))
    await cluster.sim.time.advance(700)
    for (const name of names) assert.deepEqual(cluster.holdersOf(name), [...eu, ...us])
    assert.ok(messages <= 10, `${messages} messages in both directions`)
    await cluster.sim.time.advance(6000)
    assert.deepEqual([cluster.crossed('write', 'hint').requests, cluster.hints], [names.length, 0])
  })

  it('leaves at once after a quiet time', async () => {
    const cluster = await twoRegions()
    await cluster.sim.settle(cluster.write('n1', 'k'))
    await cluster.sim.time.advance(0.75 * roundTripMs)
    assert.deepEqual(cluster.holdersOf('k'), [...eu, ...us])
  })

  it('is not held back if its quorum needs the other region', async () => {
    const cluster = await twoRegions(['replication.regionBatchMs=1000'])
    for (const w of ['quorum', 'each_quorum', 'all', 4] as const) {
      const ms = await cluster.timed(cluster.write('n1', `${w}`, { w }))
      assert.ok(ms < 1.25 * roundTripMs, `w=${w} took ${ms} ms`)
    }
    assert.equal(cluster.crossed('write').requests, 4)
  })

  it('is compressed unless that is switched off', async () => {
    const bytesWith = async (compression: boolean) => {
      const cluster = await twoRegions([`replication.regionCompression=${compression}`])
      const before = sentToUs(cluster)
      await writeAll(cluster, { value: Buffer.alloc(4000, 'anneal'), w: 'all' })
      return sentToUs(cluster) - before
    }
    assert.ok((await bytesWith(true)) < names.length * 400)
    assert.ok((await bytesWith(false)) > names.length * 4000)
  })

  it('reaches the other region whichever replica there hangs, and does not count that one', async () => {
    const cluster = await twoRegions()
    for (const id of us) {
      cluster.host(id).pause()
      const all = cluster.write('n1', `all-${id}`, { w: 'all', timeoutMs: 2000 })
      const failed = assert.rejects(all, { code: 'timeout' })
      const ms = await cluster.timed(cluster.write('n1', id, { w: 'each_quorum' }))
      assert.ok(ms < 1500, `${ms} ms while ${id} hung`)
      await cluster.sim.settle(failed)
      cluster.host(id).resume()
      await cluster.sim.time.advance(6000)
    }
  })

  it('is taken over by the next replica if its relay crashes', async () => {
    const cluster = await twoRegions(['hints.enabled=false'])
    await cluster.sim.settle(cluster.write('n1', 'k'))
    cluster.host('n4').crash()
    await cluster.sim.time.advance(6000)
    assert.deepEqual(cluster.holdersOf('k'), [...eu, 'n5', 'n6'])
  })

  it('goes directly to a replica that the relay cannot reach', async () => {
    const cluster = await twoRegions(['hints.enabled=false'])
    cluster.sim.network.cut('n4', 'n6')
    await cluster.sim.time.advance(4000)
    await cluster.sim.settle(cluster.write('n1', 'k', { w: 'all' }))
    assert.deepEqual(cluster.holdersOf('k'), [...eu, ...us])
  })

  it('avoids a relay that is cut off from its region', async () => {
    const cluster = await twoRegions(['hints.enabled=false'], 4)
    for (const id of ['n5', 'n6', 'n7']) cluster.sim.network.cut('n4', id)
    await cluster.sim.time.advance(4000)
    await cluster.sim.settle(cluster.write('n1', 'k', { w: 'all' }))
    await writeAll(cluster, { w: 'all' })
    const relayed = cluster.node('n5').peers.traffic.with('n6').byCause.get('relay')?.requests ?? 0
    assert.ok(relayed > names.length / 2, `n5 has passed on ${relayed} writes`)
  })

  it('takes the hint for a fallback along', async () => {
    const cluster = await twoRegions([], 4)
    await cluster.kill('n6')
    await writeAll(cluster)
    await cluster.sim.time.advance(2000)
    assert.equal(cluster.crossed('write', 'hint').requests, names.length)
    assert.ok(cluster.hints > 0)
    await cluster.startNodes('n6')
    await cluster.until('the hints are delivered', () => cluster.hints === 0)
    for (const name of names) assert.equal(cluster.holdersOf(name).length, 6)
    assert.equal(cluster.crossed('write', 'hint').requests, names.length)
  })

  it('stays in flight for the reports until the relay has answered', async () => {
    const cluster = await twoRegions()
    const { remoteHints } = cluster.node('n1').handoff
    await cluster.sim.settle(cluster.write('n1', 'k'))
    await cluster.until('the write has ended', () => !remoteHints.hasWritesInFlight)
    assert.deepEqual(cluster.holdersOf('k'), [...eu, ...us])
  })
})

describe('a link that returns', () => {
  it('compares only digests if the cluster metadata is unchanged', async () => {
    const cluster = await twoRegions()
    await cluster.sim.settle(cluster.write('n1', 'k', { w: 'all' }))
    await cluster.sim.time.advance(5000)
    await cluster.kill('n4')
    const gossips: { readonly bytes: number; readonly kinds: readonly string[] }[] = []
    cluster.sim.network.onReceive = (_from, _to, bytes, about) => {
      for (const body of bodiesIn(bytes, about)) {
        if (body.kind !== 'gossip' && body.kind !== 'gossiped') continue
        gossips.push({ bytes: bytes.length, kinds: body.records.map(({ kind }) => kind) })
      }
    }
    await cluster.startNodes('n4')
    await cluster.sim.time.advance(5000)
    assert.ok(gossips.length > 0)
    // The others may have recorded that n4 was down.
    for (const { bytes, kinds } of gossips.filter(({ kinds }) => !kinds.includes('history')))
      assert.ok(bytes < 100, `${bytes} bytes with the records ${kinds}`)
    assert.deepEqual(
      gossips.flatMap(({ kinds }) => kinds).filter((kind) => kind !== 'history'),
      []
    )
  })
})

describe('steady local writes', () => {
  async function writeFor(cluster: FarCluster, seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      const key = `k${cluster.sim.time.nowMs}`
      await cluster.sim.settle(Promise.all(eu.map((id) => cluster.write(id, `${key}-${id}`))))
      await cluster.sim.time.advance(1000)
    }
  }

  it('add few heartbeats and reports to the line', async () => {
    const cluster = await twoRegions(['cluster.heartbeatMs=1000'])
    await writeFor(cluster, 15)
    const count = () => [
      cluster.crossed('heartbeat').requests,
      cluster.crossed('watermark').requests
    ]
    const [pings = 0, reports = 0] = count()
    await writeFor(cluster, 60)
    const [pingsAfter = 0, reportsAfter = 0] = count()
    // The first nodes of the two regions ping each other every three seconds, and the other 16 links are idle.
    assert.ok(pingsAfter - pings <= 1.2 * (2 * 20 + 2 * 16), `${pingsAfter - pings} pings`)
    // Each node gossips with its partner every 30 s.
    assert.ok(reportsAfter - reports <= 6 * 2, `${reportsAfter - reports} reports`)
  })

  it('find a link to another region that has stopped answering', async () => {
    const cluster = await twoRegions(['cluster.heartbeatMs=1000'])
    await writeFor(cluster, 15)
    cluster.sim.network.cut('n2', 'n5')
    await writeFor(cluster, 7)
    assert.equal(cluster.node('n2').peers.isUp('n5'), false)
  })
})

describe('after a cut', () => {
  it('the hints for three replicas cross once', async () => {
    const cluster = await twoRegions()
    await cutOffUs(cluster)
    await writeAll(cluster)
    assert.equal(cluster.hints, 3 * names.length)
    cluster.sim.network.healAll()
    await cluster.until('the hints are delivered', () => cluster.hints === 0)
    for (const name of names) assert.deepEqual(cluster.holdersOf(name), [...eu, ...us])
    assert.equal(cluster.crossed('write', 'hint').requests, names.length)
  })

  it('hints cross in batches', async () => {
    const cluster = await twoRegions()
    await cutOffUs(cluster)
    await writeAll(cluster)
    let messages = 0
    cluster.sim.network.onReceive = (_from, _to, _message, about) => {
      if (about?.method.localName === 'relay' && about.sender === 'client') messages++
    }
    cluster.sim.network.healAll()
    await cluster.until('the hints are delivered', () => cluster.hints === 0)
    assert.ok(messages <= names.length / 5, `${messages} messages for ${names.length} hints`)
  })

  it('a hint stays if its own target has not stored it', async () => {
    const cluster = await twoRegions()
    await cutOffUs(cluster)
    await writeAll(cluster)
    cluster.host('n6').crash()
    cluster.sim.network.healAll()
    await cluster.sim.time.advance(20_000)
    const backlog = cluster.node('n1').handoff.store.backlog()
    const left = backlog
      .filter(({ count }) => count > 0)
      .map(({ target, count }) => [target, count])
    assert.deepEqual(left, [['n6', names.length]])
  })

  it('not all pairs of nodes trade their reports', async () => {
    const cluster = await twoRegions()
    await cutOffUs(cluster)
    const before = cluster.crossed('watermark').requests
    cluster.sim.network.healAll()
    await cluster.sim.time.advance(8000)
    assert.ok(us.every((id) => cluster.node('n1').peers.isUp(id)))
    const requests = cluster.crossed('watermark').requests - before
    assert.ok(requests < 2 * eu.length * us.length, `${requests} requests`)
  })

  it('a read repair crosses once', async () => {
    const cluster = await twoRegions(['hints.enabled=false'])
    await cutOffUs(cluster)
    await cluster.sim.settle(cluster.write('n1', 'k'))
    cluster.sim.network.healAll()
    await cluster.sim.time.advance(10_000)
    await cluster.sim.settle(cluster.node('n1').data.get('b', 'k', { r: 'all' }))
    await cluster.until('all replicas have the key', () => cluster.holdersOf('k').length === 6)
    assert.equal(cluster.crossed('read_repair').requests, 1)
  })
})

describe('a read', () => {
  it('with local_quorum stays in its region, also to look for stale replicas', async () => {
    const cluster = await twoRegions(['readRepair.probability=1', 'readRepair.mode=sync'], 4)
    await writeAll(cluster, { w: 'all' })
    for (const name of names) {
      const ms = await cluster.timed(cluster.node('n7').data.get('b', name, { r: 'local_quorum' }))
      assert.ok(ms < 20, `${ms} ms`)
    }
    assert.equal(cluster.crossed('read').requests, 0)
  })

  it('does not take the round trip to another region for a slow replica, or the reverse', async () => {
    const cluster = await twoRegions(['readRepair.probability=0'])
    const read = (r: 'quorum' | 'local_quorum') => cluster.node('n1').data.get('b', 'k', { r })
    for (const _ of names) await cluster.sim.settle(read('quorum'))
    assert.ok(cluster.crossed('read').requests <= 1.1 * names.length)
    for (const id of ['n2', 'n3']) {
      cluster.host(id).pause()
      assert.ok((await cluster.timed(read('local_quorum'))) < roundTripMs / 4)
      cluster.host(id).resume()
    }
  })
})
