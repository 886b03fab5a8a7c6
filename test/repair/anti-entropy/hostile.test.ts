import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { CallError } from '../../../core/errors.ts'
import type { encodeKeys } from '../../../repair/anti-entropy/column-codec.ts'
import type { RequestFields } from '../../../repair/anti-entropy/session-ports.ts'
import { mutateFields } from '../../simulator/fuzz/field-mutations.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { MemoryReplica, replicaWith } from './memory-replica.ts'
import { Pair } from './pair.ts'

type Step = NonNullable<RequestFields['step']>

const start: Step = { case: 'start', value: { salt: Buffer.alloc(8) } }
const rootsOf = (partition: number): Step => ({
  case: 'roots',
  value: { partitionRanges: [partition, 1], rootDigests: Buffer.alloc(8) }
})

/** Sends the requests to a responder. Resolves with `accepted`, or with the code with which it has ended the call. */
async function outcomeOf(...requests: readonly RequestFields[]): Promise<string> {
  const pair = new Pair(new MemoryReplica(), replicaWith(50))
  const { messages, finish } = pair.openStream()
  for (const request of requests) await messages.send(request)
  finish()
  const readAll = async () => {
    while ((await messages.receive()) !== null);
    return 'accepted'
  }
  const outcome = await pair.time.until(readAll()).catch((thrown: unknown) => {
    assert.ok(thrown instanceof CallError)
    return thrown.code
  })
  assert.equal(pair.theirLocks.held, 0)
  return outcome
}

/** Like `outcomeOf`, after partition 0 was opened. */
const outcomeAfterRoots = (...requests: readonly RequestFields[]) =>
  outcomeOf({ step: start }, { step: rootsOf(0) }, ...requests)

describe('the responder accepts the last valid number and rejects the next', () => {
  const cases: Record<string, [number, (n: number) => Step]> = {
    recompute: [15, (value) => ({ case: 'recompute', value })],
    roots: [15, rootsOf],
    descent: [
      15,
      (n) => ({ case: 'descent', value: { nodeDeltas: [n], childDigests: Buffer.alloc(80) } })
    ],
    leaves: [1023, (n) => ({ case: 'leaves', value: { leafDeltas: [n], rowCounts: [0] } })],
    rows: [
      1023,
      (n) => ({ case: 'rows', value: { leafDeltas: [n], keyDigests: Buffer.alloc(3) } })
    ],
    'roots after rows': [0, (n) => ({ case: 'rows', value: { rootRanges: [n, 1] } })],
    'fill of': [0, (partition) => ({ case: 'fill', value: { partition, leafTo: 5 } })],
    'fill to': [1024, (leafTo) => ({ case: 'fill', value: { leafTo } })],
    'fill from': [4, (leafFrom) => ({ case: 'fill', value: { leafFrom, leafTo: 5 } })]
  }
  for (const [name, [last, stepWith]] of Object.entries(cases)) {
    test(name, async () => {
      assert.equal(await outcomeAfterRoots({ step: stepWith(last) }), 'accepted')
      assert.equal(await outcomeAfterRoots({ step: stepWith(last + 1) }), 'bad_request')
    })
  }
})

describe('the responder ends a call that has', () => {
  const zeros = (count: number) => new Array<number>(count).fill(0)
  const rows: Step = { case: 'rows', value: {} }
  const page = (objectLength: number) => ({
    bucketLengths: [1],
    keyLengths: [1],
    objectLengths: [objectLength]
  })
  const lookUp = (
    candidates: Partial<ReturnType<typeof encodeKeys>>,
    remainderBytes = 16
  ): RequestFields => {
    const remainders = Buffer.alloc(remainderBytes)
    return {
      step: { case: 'leaves', value: { leafDeltas: [0], rowCounts: [0], candidates, remainders } }
    }
  }
  const cases: Record<string, readonly RequestFields[]> = {
    'a second start': [{ step: start }],
    'a message without a step': [{}],
    'too many tree nodes': [
      { step: { case: 'descent', value: { nodeDeltas: zeros(5000).fill(1) } } }
    ],
    'too many wanted rows': [
      {
        step: { case: 'rows', value: { leafDeltas: zeros(5000), keyDigests: Buffer.alloc(15_000) } }
      }
    ],
    'a question for the candidates of a partition that is not open': [
      { step: { case: 'candidates', value: { leafDeltas: [1024] } } }
    ],
    'candidates without their remainder': [lookUp({}, 0)],
    'candidates whose names are too short': [
      lookUp({ bucketLengths: [1], keyLengths: [5], names: Buffer.alloc(2) })
    ],
    'too many candidates': [lookUp({ bucketLengths: zeros(40_000), keyLengths: zeros(40_000) })],
    'too many rows in a page': [
      {
        step: rows,
        page: {
          bucketLengths: zeros(40_000),
          keyLengths: zeros(40_000),
          objectLengths: zeros(40_000)
        }
      }
    ],
    'another request in the place of the data of a page': [
      { step: rows, page: page(10) },
      { step: rows }
    ],
    'a page that announces too much data': [{ step: rows, page: page(2 ** 30) }],
    'more data than its page has announced': [
      { step: rows, page: page(1) },
      { chunk: Buffer.alloc(4) }
    ],
    'a step in a partition that it has released': [
      { step: { case: 'proof', value: { finishedRanges: [0, 1] } } },
      { step: { case: 'fill', value: { leafTo: 5 } } }
    ]
  }
  for (const [title, requests] of Object.entries(cases)) {
    test(title, async () => assert.equal(await outcomeAfterRoots(...requests), 'bad_request'))
  }

  test('a page without its data, which counts as a broken stream', async () =>
    assert.equal(await outcomeAfterRoots({ step: rows, page: page(10) }), 'lost'))

  test('no start', async () => assert.equal(await outcomeOf({ step: rootsOf(0) }), 'bad_request'))

  test('a narrow scope, but is no catch-up', async () => {
    const step: Step = { case: 'start', value: { onlyConsistentKeys: true } }
    assert.equal(await outcomeOf({ step }), 'bad_request')
  })
})

test('a session with one corrupt message ends without an internal error and releases its locks', async () => {
  for (let seed = 0; seed < 200; seed++) {
    const random = new SeededRandom(`corrupt ${seed}`)
    const theirs = replicaWith(30)
    theirs.hasKeyLog = seed % 2 === 1
    theirs.logged.push(...theirs.keys())
    const pair = new Pair(replicaWith(12), theirs)
    let countdown = random.int(18)
    pair.alter = (message) => {
      const bytes = Buffer.from(message)
      return countdown-- === 0 ? mutateFields(random, bytes, bytes) : message
    }
    const { reason } = await pair.run({ partitions: [0, 1, 2, 3] })
    assert.ok(!pair.failures.includes('internal'), `seed ${seed}: ${reason}`)
    assert.doesNotMatch(reason, /undefined|not a function|belongs to the session/, `seed ${seed}`)
    assert.equal(pair.ourLocks.held + pair.theirLocks.held, 0, `seed ${seed}`)
  }
})
