import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { Pair } from './pair.ts'

const all = (count: number) => Array.from({ length: count }, (_, p) => p)

function twoSides(keys: number, partitions = 16) {
  const ours = new MemoryReplica(partitions)
  const theirs = new MemoryReplica(partitions)
  for (let i = 0; i < keys; i++) {
    const key = keyOf('b', `key ${i}`)
    const same = [version('x')]
    ours.set(key, same)
    theirs.set(key, same)
  }
  return { ours, theirs, pair: new Pair(ours, theirs) }
}

describe('equal replicas', () => {
  test('need two round trips, ship nothing, and both record the proof', async () => {
    const { ours, theirs, pair } = twoSides(500)
    const { end, counters, partitions } = await pair.run({ partitions: all(16) })
    assert.equal(end, 'done')
    assert.equal(counters.roundTrips, 2)
    assert.equal(counters.rowsSent + counters.rowsReceived + counters.differences, 0)
    assert.deepEqual(
      [...partitions.values()].map(({ verdict }) => verdict),
      all(16).map(() => 'equal')
    )
    assert.deepEqual(
      ours.proofs.flatMap((note) => note.partitions),
      all(16)
    )
    assert.deepEqual(
      theirs.proofs.flatMap((note) => note.partitions),
      all(16)
    )
    assert.equal(pair.ourLocks.held + pair.theirLocks.held, 0)
  })
})

describe('replicas that differ', () => {
  test('end with the merge of both, and ship only missing versions', async () => {
    const { ours, theirs, pair } = twoSides(2000)
    const overwritten = keyOf('b', 'key 1')
    ours.put(overwritten, [version('n1', ours.get(overwritten))])
    const stale = keyOf('b', 'key 2')
    theirs.put(stale, [version('n2', theirs.get(stale))])
    const siblings = keyOf('b', 'key 3')
    ours.put(siblings, [version('n1')])
    theirs.put(siblings, [version('n2')])
    ours.put(keyOf('b', 'only here'), [version('n1')])
    theirs.put(keyOf('b', 'only there'), [version('n2', [], { tombstone: true })])
    const { end, counters } = await pair.run({ partitions: all(16) })
    assert.equal(end, 'done')
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.equal(ours.get(siblings).length, 3)
    assert.equal(counters.differences, 5)
    assert.equal(counters.rowsSent, 3)
    assert.equal(counters.rowsReceived, 3)
    assert.ok(counters.roundTrips <= 7, `${counters.roundTrips} round trips`)
    const known = counters.indexBytes + counters.dataBytesSent + counters.dataBytesReceived
    assert.ok(pair.bytes <= known, 'the bytes of the index are not understated')
  })

  test('ship only the winner in a last-write-wins bucket', async () => {
    const { ours, theirs, pair } = twoSides(300)
    for (let i = 0; i < 20; i++) {
      const key = keyOf('b', `key ${i}`, 'lww')
      ours.set(key, [version('n1', [], { timeMs: 2000 + (i % 2) })])
      theirs.set(key, [version('n2', [], { timeMs: 2001 - (i % 2) })])
    }
    const { counters } = await pair.run({ partitions: all(16) })
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.equal(counters.rowsSent, 10)
    assert.equal(counters.rowsReceived, 10)
  })

  test('an empty replica is filled from either side without comparing anything', async () => {
    for (const emptyHere of [true, false]) {
      const full = new MemoryReplica()
      for (let i = 0; i < 3000; i++) full.set(keyOf('b', `key ${i}`), [version('n1')])
      const empty = new MemoryReplica()
      const [ours, theirs] = emptyHere ? [empty, full] : [full, empty]
      const { end, counters } = await new Pair(ours, theirs).run({ partitions: all(16) })
      assert.equal(end, 'done')
      assert.deepEqual(ours.roots(), theirs.roots())
      assert.equal(counters.rowsSent + counters.rowsReceived, 3000)
      assert.equal(counters.leavesCompared, 0)
      assert.equal(counters.differences, 3000)
    }
  })

  test('do not ship rows that clients write while two empty replicas open a session', async () => {
    const [ours, theirs] = [new MemoryReplica(), new MemoryReplica()]
    const pair = new Pair(ours, theirs)
    pair.onRequest = (step) => {
      if (step !== 'roots') return
      pair.onRequest = () => {}
      for (let i = 0; i < 300; i++) {
        const written = [version('n1')]
        for (const side of [ours, theirs]) side.set(keyOf('b', `key ${i}`), written)
      }
    }
    const { end, counters } = await pair.run({ partitions: all(16) })
    assert.equal(end, 'done')
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.equal(counters.rowsSent + counters.rowsReceived, 0)
  })

  test('a dry run counts differences, and neither ships nor proves', async () => {
    const { ours, theirs, pair } = twoSides(300)
    for (let i = 0; i < 25; i++) ours.put(keyOf('b', `new ${i}`), [version('n1')])
    const before = [ours.roots(), theirs.roots()]
    const { counters, partitions } = await pair.run({ partitions: all(16), dryRun: true })
    assert.equal(counters.differences, 25)
    assert.equal(counters.rowsSent + counters.rowsReceived, 0)
    assert.deepEqual([ours.roots(), theirs.roots()], before)
    assert.equal(ours.proofs.length + theirs.proofs.length, 0)
    assert.ok([...partitions.values()].some(({ verdict }) => verdict === 'differs'))
    assert.equal(pair.theirLocks.held, 0)
  })

  test('a dry run counts a few rows of many empty partitions in a few round trips', async () => {
    for (const emptyHere of [true, false]) {
      const [some, none] = [new MemoryReplica(256), new MemoryReplica(256)]
      for (let i = 0; i < 300; i++) some.set(keyOf('b', `key ${i}`), [version('n1')])
      const pair = emptyHere ? new Pair(none, some) : new Pair(some, none)
      const { counters } = await pair.run({ partitions: all(256), dryRun: true })
      assert.equal(counters.differences, 300)
      assert.ok(counters.roundTrips <= 10, `${counters.roundTrips} round trips`)
    }
  })
})

describe('a young difference', () => {
  test('is not repaired if it disappears by itself', async () => {
    const { ours, theirs, pair } = twoSides(300)
    const key = keyOf('b', 'key 9')
    const written = version('n1', ours.get(key), { timeMs: pair.time.now() })
    ours.put(key, [written])
    const running = pair.start({ partitions: all(16) })
    pair.time.set(() => theirs.put(key, [written]), 1000)
    const { end, counters } = await pair.time.until(running.ended)
    assert.equal(end, 'done')
    assert.equal(counters.rowsSent + counters.rowsReceived, 0)
    assert.deepEqual(ours.roots(), theirs.roots())
  })

  test('is repaired if it outlasts the replication time', async () => {
    const { ours, theirs, pair } = twoSides(300)
    const key = keyOf('b', 'key 9')
    theirs.put(key, [version('n2', theirs.get(key), { timeMs: pair.time.now() })])
    const began = pair.time.now()
    const { counters } = await pair.run({ partitions: all(16) })
    assert.equal(counters.rowsReceived, 1)
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.ok(pair.time.now() - began >= 2000)
  })
})

describe('tombstones that both sides may have collected', () => {
  function collected() {
    const sides = twoSides(100)
    const key = keyOf('b', 'deleted')
    const tombstone = version('n1', [], { tombstone: true })
    for (const side of [sides.ours, sides.theirs]) {
      side.watermark = 'bb'.repeat(8)
      side.contents.set(`watermark ${side.watermark}`, Buffer.from('w'))
      side.covered = () => true
    }
    return { ...sides, key, tombstone }
  }

  for (const keptHere of [true, false]) {
    test(`count as absent, and are never shipped (kept ${keptHere ? 'here' : 'there'})`, async () => {
      const { ours, theirs, pair, key, tombstone } = collected()
      const holder = keptHere ? ours : theirs
      holder.put(key, [tombstone])
      const { counters, partitions } = await pair.run({ partitions: all(16) })
      assert.equal(counters.rowsSent + counters.rowsReceived + counters.differences, 0)
      assert.ok([...partitions.values()].every(({ verdict }) => verdict === 'equal'))
      assert.deepEqual(holder.get(key), [tombstone])
    })
  }

  for (const collector of ['initiator', 'responder'] as const) {
    test(`are not shipped if the ${collector} collects them during the session`, async () => {
      const { ours, theirs, pair, key, tombstone } = collected()
      const expiring = version('n2', [], { expiresAtMs: pair.time.now() + 500 })
      const [collecting, keeping] = collector === 'initiator' ? [ours, theirs] : [theirs, ours]
      keeping.put(key, [tombstone, expiring])
      collecting.put(key, [expiring])
      // The collector lists the leaf after this step has been sent.
      const lastStep = collector === 'initiator' ? 'descent' : 'leaves'
      pair.onRequest = (step) => {
        if (step !== lastStep) return
        pair.time.work(1000)
        collecting.set(key, [])
      }
      const { counters, partitions } = await pair.run({ partitions: all(16) })
      assert.deepEqual(collecting.get(key), [])
      assert.equal(counters.rowsSent + counters.rowsReceived + counters.differences, 0)
      assert.ok([...partitions.values()].every(({ verdict }) => verdict === 'equal'))
    })
  }

  for (const keptHere of [true, false]) {
    for (const mode of ['siblings', 'lww'] as const) {
      const where = keptHere ? 'here' : 'there'
      test(`are shipped if they supersede a version of the peer (kept ${where}, ${mode})`, async () => {
        const { ours, theirs, pair } = collected()
        const key = keyOf('b', 'superseded', mode)
        const superseded = version('n2')
        const overwrites = mode === 'siblings' ? [superseded] : []
        const later = { tombstone: true, timeMs: 1001 }
        const [holder, other] = keptHere ? [ours, theirs] : [theirs, ours]
        holder.put(key, [version('n1', overwrites, later)])
        other.put(key, [superseded])
        const { partitions } = await pair.run({ partitions: all(16) })
        assert.deepEqual(
          other.get(key).map(({ tombstone }) => tombstone),
          [true]
        )
        assert.deepEqual(ours.roots(), theirs.roots())
        assert.ok([...partitions.values()].every(({ verdict }) => verdict === 'equal'))
      })
    }
  }

  test('do not hide the rest of their row', async () => {
    const { ours, theirs, pair, key, tombstone } = collected()
    const value = version('n2')
    ours.put(key, [tombstone])
    theirs.put(key, [value])
    const { counters } = await pair.run({ partitions: all(16) })
    assert.equal(counters.rowsSent, 0)
    assert.equal(counters.rowsReceived, 1)
    assert.equal(ours.get(key).length, 2)
    assert.equal(theirs.get(key).length, 1)
  })
})

describe('resurrected versions', () => {
  test('are quarantined on both sides, whichever held them', async () => {
    for (const heldHere of [true, false]) {
      const { ours, theirs, pair } = twoSides(100)
      const key = keyOf('b', 'key 5')
      const zombie = version('z')
      const [holder, other] = heldHere ? [ours, theirs] : [theirs, ours]
      holder.put(key, [zombie])
      other.judge = () => ({ kind: 'quarantined', dots: [zombie.dot] })
      const { counters } = await pair.run({ partitions: all(16) })
      assert.equal(counters.quarantined, 1)
      assert.deepEqual(
        holder.quarantined.map(({ dots }) => dots),
        [[zombie.dot]]
      )
      assert.deepEqual(ours.roots(), theirs.roots())
      assert.equal(ours.get(key).length, 1)
    }
  })
})

describe('versions whose holder has a full quarantine', () => {
  for (const heldHere of [true, false]) {
    test(`are not shipped repeatedly (held ${heldHere ? 'here' : 'there'})`, async () => {
      const { ours, theirs, pair } = twoSides(100)
      const zombie = version('z')
      const [holder, other] = heldHere ? [ours, theirs] : [theirs, ours]
      holder.put(keyOf('b', 'key 5'), [zombie])
      holder.quarantine = async () => {}
      other.judge = () => ({ kind: 'quarantined', dots: [zombie.dot] })
      const { counters, partitions } = await pair.run({ partitions: all(16) })
      assert.equal(counters.rowsSent + counters.rowsReceived, 2)
      const differing = [...partitions.values()].filter(({ verdict }) => verdict !== 'equal')
      assert.equal(differing.length, 1)
      assert.match(differing[0]?.reason ?? '', /quarantine .* may be full/)
    })
  }
})

test('rows whose versions exceed one response are described in several, and shipped once', async () => {
  const { ours, theirs, pair } = twoSides(2000, 1)
  const seen = Array.from({ length: 1000 }, (_, i) => version(`n${i}`))
  for (let i = 0; i < 200; i++) theirs.set(keyOf('b', `new ${i}`), [version('x', seen)])
  const { end, counters } = await pair.run({ partitions: [0] })
  assert.deepEqual([end, counters.rowsReceived, counters.rowsSent], ['done', 200, 0])
  assert.ok(counters.roundTrips >= 8, `${counters.roundTrips} round trips`)
  assert.equal(ours.held(keyOf('b', 'new 199')).length, 1)
})

describe('a session that recomputes trees first', () => {
  test('skips partitions that another session has locked', async () => {
    const { ours, theirs, pair } = twoSides(100)
    pair.ourLocks.take(
      [1, 2],
      { peer: 'n3', catchesUp: false, isTentative: false, giveWayTo() {} },
      { nowMs: 0 }
    )
    const { recomputed } = await pair.run({ partitions: all(5), recompute: [0, 1, 3, 9] })
    assert.deepEqual(recomputed, [0, 3])
    assert.deepEqual(ours.verified, [0, 3])
    assert.deepEqual(theirs.verified, [0, 3])
  })

  test('reports its progress if it fails', async () => {
    const { theirs, pair } = twoSides(100)
    theirs.onCall = () => {
      if (theirs.verified.length === 2) throw new Error('the rows cannot be read')
    }
    const { end, recomputed } = await pair.run({ partitions: all(5), recompute: all(5) })
    assert.equal(end, 'failed')
    assert.deepEqual(recomputed, [0, 1])
  })

  test('does not count a tree if the peer has lost the session', async () => {
    const { theirs, pair } = twoSides(100)
    theirs.onCall = () => pair.responder.close('the ring has changed')
    const { recomputed } = await pair.run({ partitions: all(3), recompute: all(3) })
    assert.deepEqual(recomputed, [])
  })

  function slowVerify() {
    const sides = twoSides(100)
    const { theirs, pair } = sides
    const verifying = { begun: 0, ms: 120_000 }
    theirs.verify = () => {
      verifying.begun++
      return new Promise((resolve) => pair.time.set(() => resolve(0), verifying.ms))
    }
    return { ...sides, verifying }
  }

  test('waits for a slow peer, which recomputes each tree once', async () => {
    const { pair, verifying } = slowVerify()
    const { end, recomputed } = await pair.run({ partitions: all(3), recompute: all(2) })
    assert.equal(end, 'done')
    assert.deepEqual(recomputed, [0, 1])
    assert.equal(verifying.begun, 2)
  })

  test('keeps its locks when a node with a lower id calls meanwhile', async () => {
    const { pair } = slowVerify()
    const session = pair.start({ partitions: all(3), recompute: all(3) })
    await pair.time.pass(60_000)
    const rival = { peer: 'n3', catchesUp: false, isTentative: false, giveWayTo() {} }
    assert.deepEqual(pair.ourLocks.take(all(3), rival, { nowMs: 0, goesFirst: true }), [])
    assert.deepEqual((await pair.time.until(session.ended)).recomputed, all(3))
  })

  test('stops waiting when it is cancelled', async () => {
    const { pair } = slowVerify()
    const session = pair.start({ partitions: all(3), recompute: all(2) })
    await pair.time.pass(60_000)
    session.cancel('enough')
    assert.equal((await pair.time.until(session.ended)).end, 'cancelled')
    await pair.time.pass(30_000)
    const { bytes } = pair
    await pair.time.pass(600_000)
    assert.equal(pair.bytes, bytes)
  })

  test('times out eventually', async () => {
    const { pair, verifying } = slowVerify()
    verifying.ms = 1e9
    const { end, reason } = await pair.run({ partitions: all(3), recompute: all(2) })
    assert.deepEqual([end, reason], ['failed', 'n2: no response for 3600 s'])
  })

  test('does not wait for an unreachable peer', async () => {
    const { pair } = slowVerify()
    pair.isUp = false
    const { end, reason } = await pair.run({ partitions: all(3), recompute: all(2) })
    assert.deepEqual([end, reason], ['failed', 'n2: it is unreachable'])
  })
})
