import assert from 'node:assert/strict'
import { ByteWriter } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { changeBucket, dropBucket } from '../../../server/data/change-bucket.ts'
import type { WriteRequest } from '../../../server/data/data-request.ts'
import type { Script, Stage } from './stage.ts'

const bucket = 'consistent'
const value = { contentType: 'text/plain', meta: [], value: Buffer.from('7') }

/** A client of the key `l`, which can send one request again and again. */
class RepeatingClient {
  readonly #s: Stage
  readonly #id: Uint8Array

  /** The id has the present time plus `errorMs`. */
  constructor(s: Stage, errorMs = 0) {
    const { time, random } = s.cluster.sim
    this.#s = s
    this.#id = new ByteWriter()
      .uint48(time.clock.now() + errorMs)
      .bytes(random.bytes(10))
      .finish()
  }

  /** Resolves with the new number, or with the code of the error. */
  increment(name: string, attempt: 'first' | 'repeat'): Promise<bigint | string> {
    const request = { ...this.#options(attempt), by: 1n }
    const answer = this.#s.node(name).data.increment(bucket, this.#s.l.name, request)
    return this.#settle(answer.then((reply) => reply.value))
  }

  /** Writes the key if it has no value. Resolves with `created`, or with the code of the error. */
  create(name: string, attempt: 'first' | 'repeat'): Promise<string> {
    const request = { ...this.#options(attempt), ...value, conditions: { ifNoneMatch: '*' } }
    return this.#settle(
      this.#s
        .node(name)
        .data.put(bucket, this.#s.l.name, request)
        .then(() => 'created')
    )
  }

  #options(attempt: 'first' | 'repeat'): WriteRequest {
    return { idempotencyKey: { id: this.#id, isFirstAttempt: attempt === 'first' } }
  }

  #settle<T>(answer: Promise<T>): Promise<T | string> {
    return this.#s.cluster.sim.settle(answer.catch((thrown) => AnnealError.from(thrown).code))
  }
}

const remove = (s: Stage) => s.cluster.sim.settle(s.node('A').data.delete(bucket, s.l.name, {}))

/** Increments `l` more often than it has room for receipts, within one round. */
function crowd(s: Stage, count = 200): Promise<unknown> {
  const increment = () => s.node('A').data.increment(bucket, s.l.name, { by: 1n })
  return s.cluster.sim.settle(Promise.all(Array.from({ length: count }, increment)))
}

/** Lets A crash when only B has accepted the append that C has forwarded. Resolves with the answer of C. */
async function loseProposer(s: Stage, meanwhile = async () => {}): Promise<AnnealError | null> {
  s.connect('ABC')
  await s.run('C', 'put')
  s.host('A').disk.stallMs = 1000
  s.hold((_from, to, kind) => to === 'C' && kind === 'accept')
  const answer = s.k.run(s.node('C'), { kind: 'append', timeoutMs: 5000 })
  await s.wait(100)
  s.hold((from, _to, kind) => from === 'C' && kind === 'propose')
  s.host('A').crash()
  await meanwhile()
  s.release()
  return s.cluster.sim.settle(answer)
}

/** Scripts for the rules of docs/internals/consistent.md#receipts. */
export const receiptScripts = {
  'a forwarded write takes effect once although its proposer crashes': {
    async play(s) {
      const error = await loseProposer(s)
      await s.run('C', 'get')
      assert.deepEqual([error, s.k.lastValue], [null, '1,2,'])
    }
  },

  'a forwarded write takes effect once at a replica that has taken over meanwhile': {
    async play(s) {
      // Unless B knows of the crash, it passes the repeat on to A, and only a repeat with an id survives that.
      const error = await loseProposer(s, () => s.run('B', 'get', s.l))
      await s.run('C', 'get')
      assert.deepEqual([error, s.k.lastValue], [null, '1,2,'])
    }
  },

  'a repeat that is refused has an unknown outcome': {
    async play(s) {
      const touches = () =>
        Array.from({ length: 200 }, () =>
          s.node('B').data.touch(bucket, s.k.name, { ttlSeconds: 0 })
        )
      const error = await loseProposer(s, async () => {
        await s.cluster.sim.settle(Promise.all(touches()))
      })
      assert.equal(error?.details['applied'], 'unknown')
    }
  },

  'a repeat gets the result of the first attempt, from any proposer': {
    async play(s) {
      const client = new RepeatingClient(s)
      assert.equal(await client.increment('A', 'first'), 1n)
      await crowd(s, 20)
      s.only('BC')
      assert.equal(await client.increment('B', 'repeat'), 1n)
    }
  },

  'a command whose receipt was evicted is refused': {
    async play(s) {
      const client = new RepeatingClient(s)
      await client.increment('A', 'first')
      await crowd(s)
      assert.equal(await client.increment('A', 'repeat'), 'idempotency_key_expired')
    }
  },

  'a hot key does not starve the commands of a distant node': {
    async play(s) {
      s.connect('ABC')
      await crowd(s, 1)
      s.hold((from, _to, kind) => from === 'C' && kind === 'propose')
      const late = s.node('C').data.increment(bucket, s.l.name, { by: 1n })
      await s.wait(10)
      await crowd(s)
      s.release()
      const number = late.then(
        ({ value }) => value,
        (thrown) => AnnealError.from(thrown).code
      )
      assert.equal(await s.cluster.sim.settle(number), 202n)
    }
  },

  'a first attempt that arrives after its repeat has failed changes nothing': {
    async play(s) {
      await crowd(s, 1)
      const client = new RepeatingClient(s)
      assert.equal(await client.create('A', 'repeat'), 'precondition_failed')
      await remove(s)
      assert.equal(await client.create('A', 'first'), 'precondition_failed')
    }
  },

  'a tombstone keeps its receipts for the whole window': {
    receiptWindowMs: 60_000,
    async play(s) {
      const client = new RepeatingClient(s)
      await client.increment('A', 'first')
      await crowd(s, 1)
      const second = new RepeatingClient(s)
      await second.increment('A', 'first')
      await remove(s)
      await s.repair('ABC')
      await s.repair('ABC')
      assert.equal(await second.increment('A', 'repeat'), 3n)
      await s.repair('ABC')
      await s.repair('ABC')
      assert.equal(s.host('A').disk.peek(s.l.key.id), undefined, 'the tombstone is collected')
      assert.equal(await client.increment('A', 'repeat'), 'idempotency_key_expired')
    }
  },

  'a proposer whose time is behind repeats no command whose receipt was collected': {
    async play(s) {
      const client = new RepeatingClient(s)
      const startMs = s.cluster.sim.time.nowMs
      await client.increment('A', 'first')
      await remove(s)
      await s.repair('ABC')
      assert.equal(s.host('A').disk.peek(s.l.key.id), undefined, 'the tombstone is collected')
      await crowd(s, 1)
      s.host('A').skewTime(startMs - s.cluster.sim.time.nowMs)
      assert.equal(await client.increment('A', 'repeat'), 'idempotency_key_expired')
    }
  },

  'an id from the future is refused': {
    async play(s) {
      const client = new RepeatingClient(s, 3_600_000)
      assert.equal(await client.increment('A', 'first'), 'idempotency_key_expired')
    }
  },

  'a command is not repeated in the next generation of its bucket': {
    async play(s) {
      s.connect('ABC')
      const client = new RepeatingClient(s, 200)
      assert.equal(await client.increment('A', 'first'), 1n)
      await s.cluster.sim.settle(dropBucket(s.node('B'), bucket))
      await s.cluster.sim.settle(changeBucket(s.node('B'), bucket, { type: 'consistent' }))
      assert.equal(await client.increment('A', 'repeat'), 'idempotency_key_expired')
      await s.wait(500)
      assert.equal(await new RepeatingClient(s).increment('A', 'repeat'), 1n)
    }
  }
} satisfies Record<string, Script>
