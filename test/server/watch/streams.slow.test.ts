import assert from 'node:assert/strict'
import { describe, it, mock } from 'node:test'
import { batches } from '../../../core/lists.ts'
import type { KeyView } from '../../../server/data/data-request.ts'
import { Watcher } from '../../simulator/workload/watcher.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const eagerRepair = ['repair.intervalMs=1000', 'tombstones.graceMs=0']

async function start(nodes: number, settings: readonly string[] = [], regions: string[] = []) {
  const cluster = new SimCluster({ seed: 1, nodes, settings, regions })
  assert.ok(await cluster.start())
  const running = () => cluster.nodes.flatMap(({ node }) => node ?? [])
  const data = () => (running().at(-1) ?? cluster.nodeAt(0)).data
  const until = async (isReached: () => boolean, limitMs = 120_000) =>
    assert.ok(await cluster.time.runUntil(isReached, limitMs), String(isReached))
  const put = async (key: string, ttlSeconds = 0, bucket = 'b') => {
    const context = (await cluster.settle(data().get(bucket, key, {}))).context ?? undefined
    const value = { contentType: 'text/plain', meta: [], value: Buffer.from(key) }
    return (await cluster.settle(data().put(bucket, key, { ...value, context, ttlSeconds }))).etag
  }
  const remove = (key: string, bucket = 'b') => cluster.settle(data().delete(bucket, key, {}))
  const connect = async (watcher: Watcher, index: number, from?: 'now') => {
    watcher.connect(cluster.nodeAt(index), from)
    await until(() => watcher.isSynced || watcher.ending !== null)
    return watcher
  }
  const untilCollected = async () => {
    await cluster.time.advance(3000)
    await until(() => running().every(({ repair }) => repair.tombstoneCollector.counts.held === 0))
  }
  return { cluster, until, put, remove, connect, untilCollected }
}

const waitOn = (cluster: SimCluster, isAwaited: (view: KeyView) => boolean) => {
  const client = { checkAccess() {}, onGone() {} }
  const request = { bucket: 'b', key: 'k', options: {}, waitMs: 30_000, isAwaited, client }
  return cluster.nodeAt(0).watches.waitForKey(request)
}

const namesOf = ({ events }: Watcher) =>
  events.map((event) => ('key' in event ? `${event.type} ${event.key}` : event.type))

describe('a watch and the collection of tombstones', () => {
  for (const change of ['delete', 'expiry'] as const) {
    it(`refuses a cursor from before a collected ${change}, on every node`, async () => {
      const { cluster, put, remove, connect, untilCollected } = await start(5, eagerRepair)
      await put('k', change === 'expiry' ? 60 : 0)
      await cluster.time.advance(30_000)
      const watcher = await connect(new Watcher('b'), 0)
      watcher.disconnect()
      if (change === 'delete') await remove('k')
      else await cluster.time.advance(45_000)
      await untilCollected()
      for (const index of cluster.nodes.keys()) {
        const resumed = Object.assign(new Watcher('b'), { cursor: watcher.cursor })
        assert.equal((await connect(resumed, index)).ending?.code, 'cursor_expired')
      }
    })
  }

  it('still refuses it after every node has lost its disk in turn', async () => {
    const { cluster, put, remove, connect, untilCollected } = await start(3, eagerRepair)
    await put('k')
    const watcher = await connect(new Watcher('b'), 0)
    watcher.disconnect()
    await remove('k')
    await untilCollected()
    for (const host of cluster.nodes) {
      host.crash()
      host.replaceDisk(new Map())
      assert.ok(await cluster.start())
      await cluster.time.advance(10_000)
    }
    assert.equal((await connect(watcher, 1)).ending?.code, 'cursor_expired')
  })

  it('accepts an old cursor if only earlier deletes, or those of other buckets, were collected', async () => {
    const { cluster, put, remove, connect, untilCollected } = await start(3, eagerRepair)
    const watcher = await connect(new Watcher('b'), 0)
    for (const key of ['kept', 'gone']) await put(key)
    await put('expires', 2)
    await remove('gone')
    await cluster.time.advance(30_000)
    watcher.disconnect()
    await put('k', 0, 'other')
    await remove('k', 'other')
    await untilCollected()
    await put('new')
    assert.deepEqual(namesOf(await connect(watcher, 1)), ['put new', 'synced'])
    assert.deepEqual([...watcher.state.keys()], ['kept', 'new'])
  })
})

describe('a stream', () => {
  it('sends the present keys of its prefix in order, then one event for each change', async () => {
    const { cluster, put, remove, connect } = await start(5)
    for (const key of ['p/2', 'p/1', 'p/gone', 'q']) await put(key)
    await remove('p/gone')
    const watcher = await connect(new Watcher('b', 'p/'), 0)
    const changes = await connect(new Watcher('b', 'p/'), 1, 'now')
    for (const change of [() => put('p/3', 2), () => put('q'), () => remove('p/1')]) {
      await change()
      await cluster.time.advance(200)
    }
    await cluster.time.advance(5000)
    const later = ['synced', 'put p/3', 'delete p/1', 'delete p/3']
    assert.deepEqual(namesOf(watcher), ['put p/1', 'put p/2', ...later])
    assert.deepEqual(namesOf(changes), later)
  })

  it('resumes on another node after a crash, with the deletes and expiries that it has missed', async () => {
    const { cluster, put, remove, connect } = await start(5, ['repair.intervalMs=1000'])
    for (const key of ['deleted', 'same', 'written']) await put(key)
    await put('expired', 40)
    await cluster.time.advance(30_000)
    const watcher = await connect(new Watcher('b'), 0)
    cluster.nodes[0]?.crash()
    await cluster.time.advance(15_000)
    await remove('deleted')
    await put('written')
    const missed = ['delete deleted', 'delete expired', 'put written', 'synced']
    assert.deepEqual(namesOf(await connect(watcher, 2)), missed)
  })

  it('reports the expiry of a value that a node with a slow clock has sent', async () => {
    const { cluster, put, connect } = await start(3, ['repair.intervalMs=1000'])
    cluster.nodes[0]?.skewTime(300_000)
    const watcher = await connect(new Watcher('b'), 0)
    watcher.disconnect()
    await put('k', 60)
    await connect(watcher, 1)
    await cluster.time.advance(30_000)
    assert.deepEqual([...watcher.state.keys()], ['k'])
    watcher.disconnect()
    await cluster.time.advance(40_000)
    await connect(watcher, 1)
    assert.equal(watcher.ending, null)
    assert.deepEqual([...watcher.state.keys()], [])
  })

  it('completes a first scan that was cut off', async () => {
    const { cluster, until, put, remove, connect } = await start(3, ['repair.intervalMs=1000'])
    const keys = Array.from({ length: 300 }, (_, i) => `k${1000 + i}`)
    for (const key of keys) await put(key)
    await cluster.time.advance(20_000)
    const watcher = new Watcher('b')
    watcher.onEvent = () => watcher.state.size === 270 && watcher.disconnect()
    watcher.connect(cluster.nodeAt(0))
    await until(() => watcher.node === null)
    watcher.onEvent = () => {}
    await remove('k1000')
    await connect(watcher, 1)
    assert.deepEqual([...watcher.state.keys()], keys.slice(1))
    assert.ok(watcher.events.length < 100, 'the first page is not sent again')
  })

  it('finds the changes from the time in which its node was paused', async () => {
    const { cluster, until, put, connect } = await start(5)
    const watcher = await connect(new Watcher('b'), 0)
    cluster.nodes[0]?.pause()
    await cluster.time.advance(15_000)
    for (let i = 0; i < 10; i++) await put(`k${i}`)
    cluster.nodes[0]?.resume()
    await until(() => watcher.state.size === 10, 10_000)
  })

  it('ends when its node is cut off, so that the client continues on another', async () => {
    const { cluster, until, put, connect } = await start(3)
    const [cutOff, other] = [await connect(new Watcher('b'), 0), await connect(new Watcher('b'), 1)]
    for (const id of ['n2', 'n3']) cluster.network.cut('n1', id)
    await until(() => cutOff.ending?.code === 'quorum_unavailable', 20_000)
    await put('k')
    assert.deepEqual(namesOf(await connect(cutOff, 2)), ['put k', 'synced'])
    await cluster.time.advance(20_000)
    assert.equal(other.ending, null)
  })

  it('sends a write that only one replica and a fallback hold', async () => {
    const { cluster, until, put, connect } = await start(5)
    const watcher = await connect(new Watcher('b'), 0)
    for (const host of cluster.nodes.slice(1, 3)) host.crash()
    await cluster.time.advance(5000)
    for (let i = 0; i < 20; i++) await put(`k${i}`)
    await until(() => watcher.state.size === 20, 3000)
  })

  it('ends when the bucket gets a new generation, and so do its cursors', async () => {
    const { cluster, until, connect } = await start(3)
    const watcher = await connect(new Watcher('b'), 0)
    const resumed = Object.assign(new Watcher('b'), { cursor: watcher.cursor })
    cluster.nodeAt(1).cluster.setBucket('b', { type: 'lww' })
    assert.equal((await connect(resumed, 2)).ending?.code, 'cursor_expired')
    await until(() => watcher.ending?.code === 'cursor_expired', 5000)
  })

  it('refuses a cursor that is altered, or belongs to another prefix', async () => {
    const { connect } = await start(3)
    const cursor = (await connect(new Watcher('b', 'p'), 0)).cursor ?? ''
    const wrong = { q: cursor, p: `${cursor.slice(0, 20)}${cursor.slice(24)}`, '': '!' }
    for (const [prefix, text] of Object.entries(wrong)) {
      const watcher = Object.assign(new Watcher('b', prefix), { cursor: text })
      assert.equal((await connect(watcher, 1)).ending?.code, 'bad_parameter')
    }
  })

  it('leaves no work on the write path once its client or its node is gone', async () => {
    const { cluster, until, connect } = await start(3)
    const isFollowed = () => cluster.nodeAt(2).store.onRowChange !== null
    assert.equal(isFollowed(), false)
    const watcher = await connect(new Watcher('b'), 0)
    assert.equal(isFollowed(), true)
    watcher.disconnect()
    await until(() => !isFollowed(), 1000)
    await connect(watcher, 0)
    cluster.nodes[0]?.crash()
    await until(() => !isFollowed(), 15_000)
  })
})

describe('a watch that is cut again and again', () => {
  /** The keys differ only after their first 200 bytes. */
  const keys = Array.from({ length: 12 }, (_, i) => `${'k'.repeat(200)}${10 + i}`)

  /** Connects to the first two nodes in turn, for `eventsMax` events each, until `synced`. Returns the number of events. */
  async function follow(
    { cluster, until }: Awaited<ReturnType<typeof start>>,
    watcher: Watcher,
    eventsMax: number,
    afterCut: (cuts: number) => unknown = () => {}
  ): Promise<number> {
    watcher.onEvent = ({ type }) => {
      if (type !== 'synced' && watcher.events.length === eventsMax) watcher.disconnect()
    }
    for (let cuts = 0; cuts < 40; await afterCut(++cuts)) {
      watcher.connect(cluster.nodeAt(cuts % 2))
      await until(() => watcher.isSynced || watcher.node === null)
      if (watcher.isSynced) return cuts * eventsMax + watcher.events.length - 1
    }
    assert.fail(`the watcher has ${watcher.state.size} keys, and has not caught up`)
  }

  for (const type of ['siblings', 'consistent'] as const) {
    it(`gets each ${type} key once, even while the watermark stands still`, async () => {
      const stage = await start(3)
      stage.cluster.nodeAt(0).cluster.setBucket('b', { type })
      await stage.cluster.time.advance(5000)
      const resumed = await stage.connect(new Watcher('b'), 0)
      resumed.disconnect()
      stage.cluster.nodes[2]?.crash()
      await stage.cluster.time.advance(10_000)
      for (const key of keys) await stage.put(key)
      for (const watcher of [resumed, new Watcher('b')]) {
        assert.equal(await follow(stage, watcher, 1), keys.length)
        assert.deepEqual([...watcher.state.keys()], keys)
      }
    })
  }

  for (const change of ['write', 'delete', 'expiry'] as const) {
    it(`gets the ${change} of a key that it has passed, before \`synced\``, async () => {
      const stage = await start(3)
      const [first = '', ...others] = keys
      let etag: string | undefined = await stage.put(first, change === 'expiry' ? 20 : 0)
      for (const key of others) await stage.put(key)
      const watcher = new Watcher('b')
      await follow(stage, watcher, 5, async (cuts) => {
        if (cuts > 1) return
        assert.equal(watcher.state.get(first), etag)
        etag = change === 'write' ? await stage.put(first) : undefined
        if (change === 'delete') await stage.remove(first)
        if (change === 'expiry') await stage.cluster.time.advance(21_000)
      })
      assert.equal(watcher.state.get(first), etag)
      assert.ok(others.every((key) => watcher.state.has(key)))
    })
  }

  it('gets past pages without a change', async () => {
    const { cluster, until, put, connect } = await start(3, ['repair.intervalMs=1000'])
    for (let i = 0; i < 300; i++) await put(`k${i}`)
    await cluster.time.advance(20_000)
    const watcher = await connect(new Watcher('b'), 0)
    watcher.disconnect()
    await put('last')
    for (let connections = 0; connections < 2; connections++) {
      const { cursor } = watcher
      assert.equal(watcher.state.has('last'), false)
      watcher.connect(cluster.nodeAt(1))
      await until(() => watcher.cursor !== cursor)
      watcher.disconnect()
    }
    assert.equal(watcher.state.has('last'), true)
  })
})

describe('a stream that scans', () => {
  /** Three pages of keys. `beforePage` runs when the first node is about to list its nth page. */
  async function startScan(beforePage: (n: number) => unknown) {
    const stage = await start(3, ['repair.intervalMs=1000'])
    const { cluster } = stage
    const { data, requests } = cluster.nodeAt(0)
    const value = { contentType: 'text/plain', meta: [], value: Buffer.from('v') }
    const keys = Array.from({ length: 2100 }, (_, i) => `k${1000 + i}`)
    for (const some of batches(keys, 700))
      await cluster.settle(Promise.all(some.map((key) => data.put('b', key, value))))
    await cluster.time.advance(20_000)
    const page = requests.listings.page.bind(requests.listings)
    const listed = { pages: 0, keys: 0 }
    mock.method(requests.listings, 'page', async (...args: Parameters<typeof page>) => {
      await beforePage(++listed.pages)
      const result = await page(...args)
      listed.keys += result.entries.length
      return result
    })
    const put = (key: string) => data.put('b', key, { ...value, w: 'all' })
    const remove = (key: string) => data.delete('b', key, { w: 'all' })
    return { ...stage, listed, putNow: put, removeNow: remove }
  }

  it('sends the changes on both sides of its position between two pages', async () => {
    const watcher = new Watcher('b')
    let early: boolean[] = []
    const stage = await startScan(async (n) => {
      if (n === 1) await stage.putNow('z')
      if (n === 2) await stage.putNow('a')
      if (n === 3) early = ['a', 'z'].map((key) => watcher.state.has(key))
    })
    await stage.connect(watcher, 0)
    assert.deepEqual(early, [true, true])
    assert.equal(watcher.events.length, 2103, 'no key is sent twice')
  })

  it('sends the delete of a key that it has sent early and forgotten', async () => {
    const stage = await startScan(async (n) => {
      if (n === 1) await stage.putNow('z')
      if (n === 3) await stage.removeNow('z')
    })
    // The streams of a node share the memory for their sent keys.
    for (let i = 0; i < 256; i++) new Watcher('other').connect(stage.cluster.nodeAt(0), 'now')
    const watcher = await stage.connect(new Watcher('b'), 0)
    await stage.cluster.time.advance(2000)
    const ofKey = namesOf(watcher).filter((name) => name.endsWith(' z'))
    assert.deepEqual(ofKey, ['put z', 'delete z'])
  })

  it('gives out no cursor that hides the delete of a key that it has passed and sent again', async () => {
    const stage = await startScan(async (n) => {
      if (n === 1) await stage.removeNow('k1000')
      if (n === 2) await stage.putNow('k1000')
    })
    const watcher = new Watcher('b')
    watcher.onEvent = () => watcher.state.has('k1000') && watcher.disconnect()
    watcher.connect(stage.cluster.nodeAt(0))
    await stage.until(() => watcher.node === null)
    watcher.onEvent = () => {}
    await stage.remove('k1000')
    stage.listed.keys = 0
    await stage.connect(watcher, 0)
    assert.deepEqual([watcher.state.has('k1000'), watcher.state.size], [false, 2099])
    assert.equal(stage.listed.keys, 2100, 'the resume lists each key once')
  })
})

describe('a node with a region of its own', () => {
  for (const replication of ['replication.n=3', 'replication.regions=a=1,b=1,c=1']) {
    it(`serves no watcher while it is cut off, with ${replication}`, async () => {
      const { cluster, until, connect } = await start(3, [replication], ['a', 'b', 'c'])
      const cutOff = await connect(new Watcher('b'), 0)
      const other = await connect(new Watcher('b'), 1)
      const waiting = waitOn(cluster, () => false)
      await cluster.time.advance(1000)
      for (const id of ['n2', 'n3']) cluster.network.cut('n1', id)
      await assert.rejects(cluster.settle(waiting, 25_000), { code: 'quorum_unavailable' })
      await until(() => cutOff.ending?.code === 'quorum_unavailable', 1000)
      const late = await connect(new Watcher('b'), 0, 'now')
      assert.deepEqual([late.ending?.code, late.events], ['quorum_unavailable', []])
      assert.equal(other.ending, null)
    })
  }
})

describe('a waiting get', () => {
  it('returns as soon as the key is written, and when it expires', async () => {
    const { cluster, put } = await start(5)
    const written = waitOn(cluster, ({ state }) => state === 'found')
    await cluster.time.advance(5000)
    const etag = await put('k', 3)
    assert.equal((await cluster.settle(written, 100)).view.etag, etag)
    const expired = waitOn(cluster, (view) => view.etag !== etag)
    assert.equal((await cluster.settle(expired, 3100)).view.state, 'deleted')
  })

  for (const [code, cutAfterMs] of Object.entries({ quorum_unavailable: 1000, timeout: 29_000 })) {
    it(`does not call the key unchanged if its node is cut off after ${cutAfterMs} ms`, async () => {
      const { cluster } = await start(3)
      const waiting = waitOn(cluster, ({ state }) => state === 'found')
      await cluster.time.advance(cutAfterMs)
      for (const id of ['n2', 'n3']) cluster.network.cut('n1', id)
      await assert.rejects(cluster.settle(waiting, 20_000), { code })
    })
  }

  it('times out if the key stays as it is', async () => {
    const { cluster, put } = await start(3)
    const etag = await put('k')
    const { view, hasTimedOut } = await cluster.settle(waitOn(cluster, () => false))
    assert.deepEqual([view.etag, hasTimedOut], [etag, true])
  })
})

describe('a thousand watchers of one key', () => {
  it('are served a few in each tick, so that other requests get in between', async () => {
    const { cluster, until, put } = await start(3)
    const watchers = Array.from({ length: 1000 }, () => new Watcher('b'))
    const inTick = { stream: 0, wait: 0 }
    const most = { ...inTick }
    const count = (kind: keyof typeof inTick) => {
      if (inTick[kind] === 0) cluster.time.atEndOfTick(() => Object.assign(inTick, { [kind]: 0 }))
      most[kind] = Math.max(most[kind], ++inTick[kind])
    }
    for (const watcher of watchers) watcher.connect(cluster.nodeAt(0), 'now')
    const waits = watchers.map(() => waitOn(cluster, ({ state }) => state === 'found'))
    await cluster.time.advance(3000)
    for (const watcher of watchers) watcher.onEvent = () => count('stream')
    const { data } = cluster.nodeAt(0)
    const get = data.get.bind(data)
    mock.method(data, 'get', (...args: Parameters<typeof get>) => {
      count('wait')
      return get(...args)
    })
    const stableReads = mock.method(data, 'getStable')
    const etag = await put('k')
    await cluster.settle(Promise.all(waits))
    await until(() => watchers.every(({ state }) => state.get('k') === etag))
    assert.ok(most.stream <= 100 && most.wait <= 100, JSON.stringify(most))
    assert.ok(stableReads.mock.callCount() <= 10, 'the streams share their reads')
  })
})
