import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import {
  decodeRequest,
  encodeRequest,
  encodeResponse,
  type RequestFrame
} from '../../../repair/anti-entropy/messages.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { keyOf, MemoryReplica, tableName, version } from './memory-replica.ts'
import { type Fate, Pair, stepOf } from './pair.ts'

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

describe('lost, duplicated and late messages', () => {
  for (const seed of ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']) {
    test(`end in equal replicas, and failed sessions release their locks (${seed})`, async () => {
      const { ours, theirs, pair } = diverged(300)
      const random = new SeededRandom(seed)
      const fates: readonly Fate[] = ['lost', 'twice', 'twice', 'late']
      pair.fate = () => (random.int(5) === 0 ? random.pick(fates) : 'arrives')
      for (let i = 0; i < 20 && ours.roots().join() !== theirs.roots().join(); i++) {
        const { end } = await pair.run({ partitions })
        assert.ok(end === 'done' || end === 'failed', end)
        assert.equal(pair.ourLocks.held, 0)
        await pair.time.pass(30_000)
      }
      assert.deepEqual(ours.roots(), theirs.roots())
      await pair.time.pass(30_000)
      assert.equal(pair.theirLocks.held, 0, 'the peer releases an idle session')
      assert.equal(pair.responder.inProgress.length, 0)
    })
  }

  test('a duplicated request is executed once', async () => {
    const { ours, theirs, pair } = diverged(300)
    pair.fate = () => 'twice'
    const { counters } = await pair.run({ partitions })
    assert.deepEqual(ours.roots(), theirs.roots())
    assert.equal(theirs.received, counters.rowsSent)
    assert.equal(ours.received, counters.rowsReceived)
    assert.equal(counters.restarts, 0)
  })

  for (const lost of [false, true]) {
    test(`a session without proofs ends with an end request (response lost: ${lost})`, async () => {
      const { pair } = diverged(10)
      let ends = 0
      pair.onRequest = (frame) => {
        if (stepOf(frame) === 'end') ends++
      }
      pair.fate = (direction) => (lost && ends === 1 && direction === 'answer' ? 'lost' : 'arrives')
      const { end } = await pair.run({ partitions, dryRun: true })
      assert.equal(end, 'done')
      assert.equal(ends, lost ? 2 : 1)
      assert.equal(pair.responder.inProgress.length, 0)
      assert.equal(pair.theirLocks.held, 0)
      assert.equal(pair.reports.length, 1)
      assert.equal((await pair.run({ partitions })).end, 'done')
    })
  }

  test('a silent peer fails the session after three attempts, and nothing stays locked', async () => {
    const { pair } = diverged(10)
    pair.fate = () => 'lost'
    const { end } = await pair.run({ partitions })
    assert.equal(end, 'failed')
    assert.equal(pair.ourLocks.held + pair.theirLocks.held, 0)
  })
})

describe('messages of another session or snapshot', () => {
  test('do not open a finished session again, which would count against the limit', async () => {
    const { pair } = diverged(10)
    const sent: RequestFrame[] = []
    pair.onRequest = (body) => sent.push({ ...body, payload: Buffer.from(body.payload) })
    await pair.run({ partitions })
    await pair.run({ partitions })
    pair.deliver(sent[0] ?? assert.fail(), () => {})
    assert.equal(pair.responder.inProgress.length, 0)
  })

  test('change nothing when they are replayed', async () => {
    const { ours, theirs, pair } = diverged(200)
    const sent: RequestFrame[] = []
    pair.onRequest = (body) => sent.push({ ...body, payload: Buffer.from(body.payload) })
    await pair.run({ partitions })
    const key = keyOf('b', 'key 0')
    theirs.put(key, [version('n2', theirs.get(key))])
    const received = theirs.received
    const before = theirs.roots()
    const second = pair.start({ partitions })
    for (const body of sent) pair.deliver(body, () => {})
    for (const body of sent.toReversed()) {
      const { $typeName: _, ...request } = decodeRequest(body)
      pair.deliver(encodeRequest({ ...request, session: Buffer.alloc(8) }), () => {})
    }
    await pair.time.until(second.ended)
    assert.deepEqual(theirs.roots(), before)
    assert.equal(theirs.received, received)
    assert.deepEqual(ours.roots(), theirs.roots())
  })

  test('partitions restart from their roots if the peer loses the session', async () => {
    const { ours, theirs, pair } = diverged(300)
    let forgotten = false
    pair.onRequest = () => {
      if (pair.requests !== 3) return
      forgotten = true
      pair.time.atEndOfTick(() => pair.responder.close())
    }
    const first = await pair.run({ partitions })
    assert.ok(forgotten)
    // An ended session cannot be reopened.
    assert.ok(first.counters.restarts > 0)
    assert.equal((await pair.run({ partitions })).end, 'done')
    assert.deepEqual(ours.roots(), theirs.roots())
  })

  test('the responder rejects a snapshot of another session', async () => {
    const { theirs, pair } = diverged(300)
    const other = new Pair(new MemoryReplica(partitionCount), theirs)
    let asked = 0
    theirs.onCall = (name) => {
      if (name === 'list') asked++
    }
    const captured: RequestFrame[] = []
    pair.onRequest = (body) => captured.push(body)
    await pair.run({ partitions, dryRun: true })
    const open = captured[0]
    assert.ok(open)
    asked = 0
    const answers: string[] = []
    // Replays the requests to a responder that has taken its own snapshots.
    for (const body of captured.slice(0, -1)) {
      other.deliver(body, (answer) => answers.push(answer.kind))
      await other.time.pass(5)
    }
    assert.equal(answers.length, captured.length - 1)
    assert.equal(asked, 0, 'no leaf is listed for a snapshot that is not known')
  })

  test('an overloaded peer ends the session as busy, not as failed', async () => {
    const { pair } = diverged(10)
    const message = 'n2 compares itself with 2 other nodes already'
    pair.answerInstead = () => ({ kind: 'failure', code: 'overloaded', message, details: '' })
    const outcome = await pair.run({ partitions })
    assert.equal(outcome.end, 'busy')
    assert.equal(outcome.reason, message)
  })

  test('a ring epoch mismatch ends the session cleanly', async () => {
    const { pair } = diverged(10)
    pair.answerInstead = () => ({
      kind: 'failure',
      code: 'epoch',
      message: 'another ring',
      details: ''
    })
    const { end, reason } = await pair.run({ partitions })
    assert.equal(end, 'busy')
    assert.match(reason, /another ring/)
    assert.equal(pair.ourLocks.held, 0)
  })
})

describe('a pull response that does not advance', () => {
  test('ends the stream', async () => {
    const theirs = new MemoryReplica(1)
    theirs.set(keyOf('b', 'key'), [version('n2')])
    const pair = new Pair(new MemoryReplica(1), theirs)
    const next = Buffer.from('o')
    let pulls = 0
    pair.answerInstead = (frame) => {
      const isPull = stepOf(frame) === 'pull'
      if (!isPull || ++pulls > 100) return null
      return encodeResponse({ step: { case: 'pull', value: { next } } })
    }
    const { end, reason } = await pair.run({ partitions: [0] })
    assert.equal(end, 'failed')
    assert.match(reason, /does not advance/)
    await pair.time.pass(20)
    assert.equal(pair.ourLocks.held + pair.theirLocks.held, 0)
  })
})

describe('a cancelled session', () => {
  for (const at of ['list', 'read', 'receive', 'sync']) {
    test(`stops writing (during ${at})`, async () => {
      const { ours, pair } = diverged(3000)
      const running = pair.start({ partitions })
      let received = -1
      ours.onCall = (name) => {
        if (name === at && received < 0) {
          running.cancel('the operator said so')
          received = ours.received
        }
      }
      const { end, reason } = await pair.time.until(running.ended)
      assert.equal(end, 'cancelled')
      assert.match(reason, /operator/)
      await pair.time.pass(20_000)
      // The running call may finish.
      assert.ok(ours.received <= received + 64)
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

  test('are not recorded by the initiator if the close response is lost', async () => {
    const { ours, theirs, pair } = diverged(0)
    // The responder records the proof, and its response is lost.
    pair.fate = (direction, count) => (direction === 'answer' && count > 2 ? 'lost' : 'arrives')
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

  test('end as busy on either side, and the others are compared', async () => {
    const { pair } = diverged(100)
    const holder = {}
    pair.theirLocks.take([3], holder, { catchesUp: false, nowMs: 0 })
    pair.ourLocks.take([5], holder, { catchesUp: false, nowMs: 0 })
    const { end, partitions: outcomes } = await pair.run({ partitions })
    assert.equal(end, 'done')
    const busy = [...outcomes].filter(([, { verdict }]) => verdict === 'busy').map(([p]) => p)
    assert.deepEqual(busy.sort(), [3, 5])
    assert.equal([...outcomes.values()].filter(({ verdict }) => verdict === 'equal').length, 14)
    pair.theirLocks.take(partitions, holder, { catchesUp: false, nowMs: 0 })
    assert.equal((await pair.run({ partitions: [3, 4] })).end, 'busy')
  })
})
