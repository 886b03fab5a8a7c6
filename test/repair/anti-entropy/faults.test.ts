import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { CallError } from '../../../core/errors.ts'
import { pause } from '../../../core/waiting.ts'
import { PartitionLocks } from '../../../repair/anti-entropy/partition-locks.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { merge } from '../../../storage/versions/merge.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { keyOf, MemoryReplica, tableName, version } from './memory-replica.ts'
import { Pair, stepOf } from './pair.ts'
import { StillTime } from './still-time.ts'

const partitionCount = 16
const partitions = Array.from({ length: partitionCount }, (_, p) => p)

/** Returns two replicas that each lack versions of the other. */
function diverged(keys: number) {
  const ours = new MemoryReplica(partitionCount)
  const theirs = new MemoryReplica(partitionCount)
  for (let i = 0; i < keys; i++) {
    const key = keyOf('b', `key ${i}`)
    const first = [version('x')]
    ours.set(key, first)
    theirs.set(key, first)
    if (i % 7 === 0) ours.put(key, [version('n1', first)])
    if (i % 11 === 0) theirs.put(key, [version('n2', first)])
  }
  return { ours, theirs, pair: new Pair(ours, theirs) }
}

/** Counts the rows that a side lacks, or of which it lacks a version. */
function lackedBy(side: MemoryReplica, other: MemoryReplica): number {
  const lacks = (key: ObjectKey) =>
    !isDeepStrictEqual(merge(side.get(key), other.get(key), 'siblings'), side.get(key))
  return other.keys().filter(lacks).length
}

describe('a stream that breaks', () => {
  const situations = {
    'that differ': () => diverged(300),
    'of which the initiator is empty': () => oneEmpty('ours'),
    'of which the responder is empty': () => oneEmpty('theirs')
  }

  function oneEmpty(empty: 'ours' | 'theirs') {
    const sides = { ours: new MemoryReplica(2), theirs: new MemoryReplica(2) }
    const full = empty === 'ours' ? sides.theirs : sides.ours
    const value = Buffer.alloc(10_000)
    for (let i = 0; i < 300; i++) full.set(keyOf('b', `key ${i}`), [version('n1', [], { value })])
    return { ...sides, pair: new Pair(sides.ours, sides.theirs) }
  }

  for (const [title, create] of Object.entries(situations)) {
    test(`at any message leaves no lock, and the next session ships the rest (replicas ${title})`, async () => {
      for (let breakAt = 0, end = ''; end !== 'done'; breakAt++) {
        const { ours, theirs, pair } = create()
        const all = { partitions: partitions.slice(0, ours.partitionCount) }
        const lacked = [lackedBy(ours, theirs), lackedBy(theirs, ours)]
        let messages = 0
        pair.breaks = () => messages++ === breakAt
        const first = await pair.run(all)
        end = first.end
        assert.equal(end, messages > breakAt ? 'failed' : 'done', first.reason)
        assert.equal(pair.ourLocks.held + pair.theirLocks.held, 0)
        for (const { partitions: proven } of [...ours.proofs, ...theirs.proofs]) {
          for (const one of proven) assert.equal(ours.roots()[one], theirs.roots()[one])
        }
        pair.breaks = () => false
        assert.equal((await pair.run(all)).end, 'done')
        assert.deepEqual(ours.roots(), theirs.roots())
        assert.deepEqual([ours.received, theirs.received], lacked, `at message ${breakAt}`)
      }
    })

    test(`again and again on a link of 700 ms ships only the rows that differ (replicas ${title})`, async () => {
      for (const seed of ['a', 'b', 'c']) {
        const { ours, theirs, pair } = create()
        const all = { partitions: partitions.slice(0, ours.partitionCount) }
        const lacked = [lackedBy(ours, theirs), lackedBy(theirs, ours)]
        const random = new SeededRandom(seed)
        pair.latencyMs = 350
        pair.breaks = () => random.int(5) === 0
        let sessions = 1
        while ((await pair.run(all)).end !== 'done') assert.ok(++sessions < 500)
        assert.ok(sessions > 1, 'a stream has broken')
        assert.deepEqual(ours.roots(), theirs.roots())
        assert.deepEqual([ours.received, theirs.received], lacked)
      }
    })
  }
})

describe('a session', () => {
  test('without proofs ends with its stream, which releases the locks', async () => {
    const { pair } = diverged(10)
    assert.equal((await pair.run({ partitions, dryRun: true })).end, 'done')
    assert.equal(pair.responder.inProgress.length, 0)
    assert.equal(pair.theirLocks.held, 0)
    assert.equal(pair.reports.length, 1)
  })

  test('fails if the responder falls silent, and nothing stays locked on this side', async () => {
    const { pair } = diverged(10)
    pair.carry = () => {}
    const { end, reason } = await pair.run({ partitions })
    assert.deepEqual([end, reason], ['failed', 'n2: no response for 80 s'])
    assert.equal(pair.ourLocks.held, 0)
  })

  test('is ended by the responder if the initiator is down, although its stream looks open', async () => {
    const { pair } = diverged(300)
    pair.onRequest = (step) => {
      if (step === 'descent') pair.carry = () => {}
    }
    pair.start({ partitions })
    await pair.time.pass(30_000)
    assert.equal(pair.theirLocks.held, partitionCount, 'an initiator that is up may take its time')
    pair.isUp = false
    await pair.time.pass(10_000)
    assert.equal(pair.theirLocks.held, 0)
  })

  test('ends on both sides if the initiator waits for its own disk, although no node is judged sick', async () => {
    const { ours, pair } = diverged(300)
    ours.sync = () => new Promise(() => {})
    const { ended } = pair.start({ partitions })
    await pair.time.pass(100_000)
    assert.deepEqual([pair.ourLocks.held, pair.theirLocks.held], [0, 0])
    assert.equal((await ended).reason, 'nothing has moved for 90 s')
  })

  test('is ended by the responder if nothing arrives, although the initiator is up', async () => {
    const { pair } = diverged(300)
    pair.onRequest = (step) => {
      if (step === 'descent') pair.carry = () => {}
    }
    pair.start({ partitions })
    await pair.time.pass(610_000)
    assert.equal(pair.theirLocks.held, 0)
  })

  test('outlasts a long wait for the budget, and a long recomputation on either side', async () => {
    const { ours, theirs, pair } = diverged(300)
    const lasting = (ms: number) => () => pause(pair.time, ms)
    pair.ourBudget = lasting(300_000)
    ours.verify = () => lasting(1_800_000)().then(() => 300)
    theirs.verify = () => lasting(900_000)().then(() => 300)
    const { end, reason } = await pair.run({ partitions, recompute: [0] })
    assert.equal(end, 'done', reason)
  })

  test('replaces an earlier one of the same peer whose stream looks open', async () => {
    const { ours, theirs, pair } = diverged(300)
    const { carry } = pair
    pair.onRequest = (step) => {
      if (step === 'descent') pair.carry = () => {}
    }
    const first = pair.start({ partitions })
    await pair.time.pass(1000)
    first.cancel('its connection is dead')
    Object.assign(pair, { carry, onRequest() {} })
    assert.equal((await pair.run({ partitions })).end, 'done')
    assert.deepEqual(ours.roots(), theirs.roots())
  })

  test('ends as busy if the ring of the responder changes, and the next one finishes', async () => {
    const { ours, theirs, pair } = diverged(300)
    pair.onRequest = (step) => {
      if (step === 'leaves') pair.responder.close('the ring has changed')
    }
    const { end, reason, counters } = await pair.run({ partitions })
    assert.deepEqual([end, reason], ['busy', 'n2: the ring has changed'])
    assert.ok(counters.restarts > 0)
    pair.onRequest = () => {}
    assert.equal((await pair.run({ partitions })).end, 'done')
    assert.deepEqual(ours.roots(), theirs.roots())
  })

  for (const code of ['overloaded', 'epoch'] as const) {
    test(`ends as busy, not as failed, if the peer refuses it with ${code}`, async () => {
      const { pair } = diverged(10)
      pair.serve = () => Promise.reject(new CallError(code, 'not now'))
      const { end, reason } = await pair.run({ partitions })
      assert.deepEqual([end, reason], ['busy', 'n2: not now'])
      assert.equal(pair.ourLocks.held, 0)
    })
  }
})

describe('a cancelled session', () => {
  for (const at of ['list', 'read', 'receive', 'sync']) {
    test(`stops writing (during ${at})`, async () => {
      const { ours, pair } = diverged(3000)
      const running = pair.start({ partitions })
      let isCancelled = false
      const laterCalls: string[] = []
      ours.onCall = (name) => {
        if (isCancelled) laterCalls.push(name)
        else if (name === at) {
          running.cancel('the operator said so')
          isCancelled = true
        }
      }
      const { end, reason } = await pair.time.until(running.ended)
      assert.equal(end, 'cancelled')
      assert.match(reason, /operator/)
      await pair.time.pass(20_000)
      assert.ok(!laterCalls.includes('receive'))
      assert.equal(ours.proofs.length, 0)
      assert.equal(pair.ourLocks.held + pair.theirLocks.held, 0)
    })
  }
})

test('a cancelled session does not ingest the rest of a message', async () => {
  const ours = new MemoryReplica(partitionCount)
  const theirs = new MemoryReplica(partitionCount)
  for (let i = 0; i < 8000; i++) theirs.set(keyOf('b', `key ${i}`), [version('n2')])
  const pair = new Pair(ours, theirs)
  const running = pair.start({ partitions })
  let calls = 0
  ours.onCall = (name) => {
    if (name === 'receive' && ++calls === 1) running.cancel('the operator said so')
  }
  await pair.time.until(running.ended)
  await pair.time.pass(20_000)
  assert.equal(calls, 1)
})

test('cancelling a session tells a running ingest to stop', async () => {
  const { ours, pair } = diverged(300)
  const running = pair.start({ partitions })
  const wanted: boolean[] = []
  const { receive } = ours
  ours.receive = async (rows, peer, isWanted) => {
    wanted.push(isWanted())
    running.cancel('the operator said so')
    wanted.push(isWanted())
    return receive.call(ours, rows, peer, isWanted)
  }
  await pair.time.until(running.ended)
  assert.deepEqual(wanted, [true, false])
})

test('a partition that changes during its repair is compared again', async () => {
  const { ours, theirs, pair } = diverged(300)
  let changes = 0
  theirs.onCall = (name) => {
    if (name === 'receive' && changes++ === 0) {
      for (let i = 0; i < 50; i++) theirs.set(keyOf('b', `meanwhile ${i}`), [version('n2')])
    }
  }
  const { partitions: outcomes } = await pair.run({ partitions })
  assert.ok([...outcomes.values()].every(({ verdict }) => verdict === 'equal'))
  assert.deepEqual(ours.roots(), theirs.roots())
})

describe('proofs', () => {
  test('are recorded after both sides have synced, for the initial report table', async () => {
    const { ours, theirs, pair } = diverged(300)
    theirs.contents.clear()
    const { end, partitions: outcomes } = await pair.run({ partitions })
    assert.equal(end, 'done')
    for (const { verdict } of outcomes.values()) assert.equal(verdict, 'equal')
    assert.ok(theirs.contents.has(`table ${tableName}`), 'the table was handed over')
    for (const side of [ours, theirs]) {
      const proven = side.proofs.flatMap((note) => note.partitions).sort((a, b) => a - b)
      assert.deepEqual(proven, partitions)
      assert.ok(side.proofs.every(({ table }) => table === tableName))
    }
    assert.deepEqual(
      pair.reports.flatMap(({ proven }) => [...proven]).sort((a, b) => a - b),
      partitions
    )
  })

  test('are prepared durably on both sides before either records one', async () => {
    const { ours, theirs, pair } = diverged(300)
    const sides = [ours, theirs]
    const unprepared = new Set<number>()
    for (const side of sides) {
      const note = side.noteProof.bind(side)
      side.noteProof = (proof) => {
        for (const { durablyPrepared } of sides) {
          const prepared = durablyPrepared.filter(({ table }) => table === proof.table)
          const numbers = prepared.flatMap((each) => each.partitions)
          for (const partition of proof.partitions)
            if (!numbers.includes(partition)) unprepared.add(partition)
        }
        return note(proof)
      }
    }
    await pair.run({ partitions })
    assert.deepEqual([...unprepared], [])
    assert.equal(ours.proofs.flatMap((note) => note.partitions).length, partitionCount)
  })

  for (const at of ['here', 'there'] as const) {
    test(`treat corruption as new from the moment of the snapshot (${at})`, async () => {
      const { ours, theirs, pair } = diverged(0)
      const side = at === 'here' ? ours : theirs
      let found = 0
      let begun = -1
      side.offers = () => {
        begun = found
        return []
      }
      const { snapshots } = side
      side.snapshots = async (numbers) => {
        const copies = await snapshots.call(side, numbers)
        found++
        return copies
      }
      await pair.run({ partitions: [0] })
      assert.equal(found, 1)
      assert.equal(begun, 0, 'the offers precede the snapshots')
    })
  }

  for (const at of ['here', 'there'] as const) {
    test(`leave a partition unequal if it is voided at the last moment (${at})`, async () => {
      const { ours, theirs, pair } = diverged(0)
      const side = at === 'here' ? ours : theirs
      side.onCall = (name) => void (name === 'noteProof' && side.damaged.add(1))
      const { partitions: outcomes } = await pair.run({ partitions: [0, 1] })
      assert.deepEqual([outcomes.get(0)?.verdict, outcomes.get(1)?.verdict], ['equal', 'later'])
      assert.equal(pair.theirLocks.held, 0)
    })

    test(`are recorded by neither side if corruption is found during the session (${at})`, async () => {
      const { ours, theirs, pair } = diverged(0)
      const side = at === 'here' ? ours : theirs
      side.damaged.add(1)
      const { partitions: outcomes } = await pair.run({ partitions: [0, 1] })
      assert.equal(outcomes.get(1)?.verdict, 'later')
      for (const { proofs } of [ours, theirs]) {
        assert.deepEqual(
          proofs.flatMap((note) => note.partitions),
          [0]
        )
      }
      assert.equal(pair.theirLocks.held, 0)
    })
  }

  test('are not recorded by the initiator if the response is lost', async () => {
    const { ours, theirs, pair } = diverged(0)
    // The responder records the proof, and its response is lost.
    pair.breaks = (direction, bytes) =>
      direction === 'response' && stepOf(direction, bytes) === 'proof'
    const { end } = await pair.run({ partitions })
    assert.equal(end, 'failed')
    assert.equal(theirs.proofs.length, 1)
    assert.equal(ours.proofs.length, 0)
  })

  test('are not recorded by the initiator if the responder cannot record them', async () => {
    const { ours, theirs, pair } = diverged(0)
    theirs.contents.clear()
    theirs.learn = () => {}
    const { partitions: outcomes } = await pair.run({ partitions })
    assert.ok([...outcomes.values()].every(({ verdict }) => verdict === 'later'))
    assert.equal(ours.proofs.length + theirs.proofs.length, 0)
  })

  test('a refused row prevents the proof of its partition', async () => {
    const { ours, theirs, pair } = diverged(0)
    const key = keyOf('b', 'refused')
    theirs.set(keyOf('b', 'another'), [version('n2')])
    for (let i = 0; i < 200; i++) {
      const same = [version('x')]
      ours.set(keyOf('b', `k${i}`), same)
      theirs.set(keyOf('b', `k${i}`), same)
    }
    ours.set(key, [version('n1')])
    theirs.judge = () => ({ kind: 'refused', reason: 'n3 cannot be asked' })
    const { partitions: outcomes, counters } = await pair.run({ partitions })
    const { partition } = ours.trees.leafOf(key)
    const outcome = outcomes.get(partition)
    assert.equal(outcome?.verdict, 'differs')
    assert.match(outcome?.reason ?? '', /n3 cannot be asked/)
    assert.equal(counters.refused, 1)
    const proven = [...ours.proofs, ...theirs.proofs].flatMap((note) => note.partitions)
    assert.ok(!proven.includes(partition))
    assert.equal(pair.theirLocks.held, 0)
  })
})

describe('locked partitions', () => {
  test('do not keep a cycle of three nodes from converging', async () => {
    const sides = ['a', 'b', 'c'].map((name) => {
      const side = new MemoryReplica(partitionCount)
      for (let i = 0; i < 100; i++) side.set(keyOf('b', `${name} ${i % 60}`), [version(name)])
      return side
    })
    const [a, b, c] = sides
    assert.ok(a && b && c)
    const pairs = [new Pair(a, b), new Pair(b, c), new Pair(c, a)]
    for (let round = 0; round < 4; round++) {
      for (const pair of pairs) {
        const { end } = await pair.run({ partitions })
        assert.equal(end, 'done')
      }
    }
    assert.equal(new Set(sides.map((side) => side.roots().join())).size, 1)
  })

  for (const catchesUp of [false, true]) {
    test(`let one of three nodes go first if they call each other at once (catch-ups: ${catchesUp})`, async () => {
      const time = new StillTime()
      const nodes = ['n1', 'n2', 'n3'].map((id) => {
        const replica = new MemoryReplica(partitionCount)
        replica.set(keyOf('b', id), [version(id)])
        return { id, replica, locks: new PartitionLocks() }
      })
      for (const step of [1, 2]) {
        const sessions = nodes.map((from, i) => {
          const to = nodes[(i + step) % nodes.length] ?? assert.fail()
          const ends = { time, ids: [from.id, to.id], locks: [from.locks, to.locks] } as const
          const pair = new Pair(from.replica, to.replica, ends)
          pair.latencyMs = 350
          return pair.start({ partitions, catchesUp }).ended
        })
        const outcomes = await time.until(Promise.all(sessions))
        assert.deepEqual(
          outcomes.map(({ end }) => end),
          ['done', 'busy', 'busy']
        )
        await time.pass(60_000)
      }
    })
  }

  test('end as busy on either side, and the others are compared', async () => {
    const { pair } = diverged(100)
    const holder = { peer: 'n3', catchesUp: false, isTentative: false, giveWayTo() {} }
    pair.theirLocks.take([3], holder, { nowMs: 0 })
    pair.ourLocks.take([5], holder, { nowMs: 0 })
    const { end, partitions: outcomes } = await pair.run({ partitions })
    assert.equal(end, 'done')
    const busy = [...outcomes].filter(([, { verdict }]) => verdict === 'busy').map(([p]) => p)
    assert.deepEqual(busy.sort(), [3, 5])
    assert.equal([...outcomes.values()].filter(({ verdict }) => verdict === 'equal').length, 14)
    pair.theirLocks.take(partitions, holder, { nowMs: 0 })
    assert.equal((await pair.run({ partitions: [3, 4] })).end, 'busy')
  })
})
