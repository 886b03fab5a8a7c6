import assert from 'node:assert/strict'
import { test } from 'node:test'
import { messageOf } from '../../../../core/errors.ts'
import { pause } from '../../../../core/waiting.ts'
import { type LookUp, NameTable } from '../../../../server/peers/grpc/name-table.ts'
import { VirtualTime } from '../../../simulator/world/virtual-time.ts'

const never: LookUp = () => new Promise(() => {})

/** A table whose name server the test can replace. */
class Bench {
  readonly time = new VirtualTime()
  readonly problems: string[] = []
  lookups = 0
  server: LookUp = async () => ['10.0.0.1']
  readonly names = new NameTable(
    (name) => {
      this.lookups++
      return this.server(name)
    },
    this.time.clock,
    this.time.timers
  )

  answerAfter(delayMs: number, ip: string): void {
    this.server = () => pause(this.time.timers, delayMs).then(() => [ip])
  }

  /** Resolves a name as a dial does, which gives up after 5 s. Describes the outcome. */
  async dial(): Promise<string> {
    const startedMs = this.time.nowMs
    let outcome: string | null = null
    void this.names
      .resolve('n1', (problem) => this.problems.push(problem))
      .then((ips) => ips.join(), messageOf)
      .then((text) => {
        outcome = `${text} after ${this.time.nowMs - startedMs} ms`
      })
    if (!(await this.time.runUntil(() => outcome !== null, 5000))) {
      await this.time.run(startedMs + 5000)
    }
    return outcome ?? 'timed out'
  }
}

test('every dial follows a name server that works', async () => {
  const bench = new Bench()
  assert.equal(await bench.dial(), '10.0.0.1 after 0 ms')
  bench.answerAfter(900, '10.0.0.2')
  assert.equal(await bench.dial(), '10.0.0.2 after 900 ms')
  assert.deepEqual(bench.problems, [])
})

test('a slow lookup outlives its dial, and serves the next one', async () => {
  const bench = new Bench()
  bench.answerAfter(5030, '10.0.0.1')
  assert.equal(await bench.dial(), 'timed out')
  assert.equal(await bench.dial(), '10.0.0.1 after 30 ms')
  assert.equal(bench.lookups, 1)
})

test('a dial uses the last answer once the lookup is a second old', async () => {
  const bench = new Bench()
  await bench.dial()
  bench.answerAfter(5030, '10.0.0.2')
  assert.equal(await bench.dial(), '10.0.0.1 after 1000 ms')
  assert.equal(await bench.dial(), '10.0.0.1 after 0 ms')
  assert.match(bench.problems[0] ?? '', /not answered for n1 .* last known address 10\.0\.0\.1/)
  await bench.time.advance(5000)
  assert.equal(await bench.dial(), '10.0.0.2 after 1000 ms')
})

test('a failed lookup fails the dial only if no address is known', async () => {
  const bench = new Bench()
  const failing: LookUp = () => Promise.reject(new Error('EAI_AGAIN'))
  bench.server = failing
  assert.equal(await bench.dial(), 'the name server gave no address for n1 (EAI_AGAIN) after 0 ms')
  bench.answerAfter(1, '10.0.0.1')
  await bench.dial()
  bench.server = failing
  assert.equal(await bench.dial(), '10.0.0.1 after 0 ms')
})

test('a dial without an address goes to the origin as soon as the peer connects', async () => {
  const bench = new Bench()
  bench.server = never
  bench.time.schedule(() => bench.names.noteOrigin('n1', '10.0.0.7'), 1500)
  assert.equal(await bench.dial(), '10.0.0.7 after 1500 ms')
})

test('the last answer and another origin take turns, until the name server answers', async () => {
  const bench = new Bench()
  await bench.dial()
  bench.server = never
  bench.names.noteOrigin('n1', '10.0.0.7')
  assert.equal(await bench.dial(), '10.0.0.1 after 1000 ms')
  assert.equal(await bench.dial(), '10.0.0.7 after 0 ms')
  assert.equal(await bench.dial(), '10.0.0.1 after 0 ms')
  bench.answerAfter(1, '10.0.0.2')
  await bench.time.advance(9000)
  assert.equal(await bench.dial(), '10.0.0.2 after 1 ms')
})

test('the repetitions of slow lookups do not queue up', async () => {
  const bench = new Bench()
  const lookupMs = 30_000
  let threadIsFreeMs = 0
  bench.server = async () => {
    threadIsFreeMs = Math.max(threadIsFreeMs, bench.time.nowMs) + lookupMs
    await pause(bench.time.timers, threadIsFreeMs - bench.time.nowMs)
    return ['10.0.0.1']
  }
  while (bench.time.nowMs < 600_000) {
    await bench.dial()
    await bench.time.advance(2000)
  }
  assert.ok(threadIsFreeMs - bench.time.nowMs <= lookupMs)
})
