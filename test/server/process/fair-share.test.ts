import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Registry } from 'prom-client'
import { RequestMetrics, type RequestStatistics } from '../../../server/gateway/request-metrics.ts'
import { FairShare } from '../../../server/process/fair-share.ts'
import { systemTimers } from '../../../server/process/system-ports.ts'

function shareOf(limit: number) {
  const time = { ms: 0 }
  const clock = { now: () => time.ms, monotonic: () => time.ms }
  const share = new FairShare(
    { limit, reserve: limit, patienceMs: 100, ownPatienceMs: 100 },
    clock,
    systemTimers
  )
  /** Takes single units until one is refused. */
  const fill = (group: string, address: string, onEvicted?: () => void) => {
    const holds = []
    for (;;) {
      const hold = share.hold({ group, address })
      if (!hold.tryGrow(1)) return holds
      if (onEvicted) hold.waitForClient(onEvicted)
      holds.push(hold)
    }
  }
  return { share, time, fill, clock }
}

test('a lone client gets the whole limit, and others still get their share', () => {
  const { share, fill } = shareOf(100)
  const holds = [fill('flood', 'a'), fill('flood', 'b'), fill('shop', 'a')]
  assert.deepEqual(
    holds.map(({ length }) => length),
    [100, 50, 50]
  )
  for (const hold of holds.flat()) hold.release()
  assert.equal(share.used, 0)
})

test('the many addresses of one access token leave room for another token', () => {
  const { share, fill } = shareOf(100)
  for (let address = 0; address < 500; address++) fill('flood', String(address))
  assert.equal(fill('shop', '0').length, 50)
  assert.equal(share.used, 200)
})

test('stalled holds give way to a smaller party, but not to a larger one', () => {
  const { share, time, fill } = shareOf(100)
  const evicted = { flood: 0, shop: 0 }
  fill('flood', 'a', () => evicted.flood++)
  time.ms = 100
  fill('shop', 'a', () => evicted.shop++)
  assert.deepEqual([evicted, share.used], [{ flood: 50, shop: 0 }, 100])
  time.ms = 200
  fill('flood', 'a')
  assert.equal(evicted.shop, 0)
})

test('a trickle is no progress', () => {
  const { share, time, fill } = shareOf(2)
  const [fast, slow] = fill('open', 'a', () => {})
  time.ms = 100
  fast?.noteProgress(64 * 1024)
  slow?.noteProgress(100)
  assert.ok(share.hold({ group: 'open', address: 'a' }).tryGrow(1))
  assert.deepEqual([fast?.amount, slow?.amount], [1, 0])
})

test('a large transfer may stall for longer than a small one', () => {
  const mebi = 1024 * 1024
  const { share, time } = shareOf(16 * mebi)
  const party = { group: 'open', address: 'a' }
  const large = share.hold(party)
  assert.ok(large.tryGrow(16 * mebi))
  large.waitForClient(() => {})
  time.ms = 299
  assert.ok(!share.hold(party).tryGrow(mebi))
  time.ms = 300
  assert.ok(share.hold(party).tryGrow(mebi))
})

test('no transfer is evicted right after the node itself was blocked', async () => {
  const { share, time, fill } = shareOf(2)
  const [upload] = fill('open', 'a', () => {})
  const party = { group: 'open', address: 'a' }
  assert.ok(share.hold(party).tryReserve(1))
  const waiter = share.hold(party)
  const waiting = waiter.reserve(1, 60_000)
  time.ms = 1000
  assert.ok(!share.hold(party).tryGrow(1))
  assert.equal(upload?.amount, 1)
  waiter.release()
  await waiting
})

test('requests wait for a turn, and another token passes the queue', async () => {
  const { share } = shareOf(2)
  const holds = ['flood', 'flood', 'flood', 'flood', 'shop'].map((group) =>
    share.hold({ group, address: 'a' })
  )
  const taken = holds.map((hold) => hold.reserve(1, 60_000))
  assert.deepEqual(
    holds.map(({ amount }) => amount),
    [1, 1, 1, 0, 1]
  )
  for (const hold of holds.toSpliced(3, 1)) hold.release()
  assert.deepEqual(await Promise.all(taken), [true, true, true, true, true])
})

test('uploads that each hold a part of the limit finish one after the other', async () => {
  const { share } = shareOf(1000)
  let peak = 0
  const upload = async () => {
    const hold = share.hold({ group: 'open', address: 'a' })
    while (hold.amount < 900) {
      assert.ok(await hold.reserve(100, 60_000, share.message(900, hold.amount)))
      peak = Math.max(peak, share.used)
    }
    hold.release()
  }
  await Promise.all(Array.from({ length: 8 }, upload))
  assert.ok(peak <= 1000 + 900, `${peak} bytes were held`)
})

test('a small message passes the large ones that wait, and a medium one does not', async () => {
  const { share } = shareOf(1280)
  const hold = () => share.hold({ group: 'open', address: 'a' })
  const [first, second, third] = [hold(), hold(), hold()]
  assert.ok(first.tryReserve(1000) && second.tryReserve(5000))
  const waiting = third.reserve(5000, 60_000)
  assert.deepEqual([hold().tryReserve(10), hold().tryReserve(100)], [true, false])
  second.release()
  assert.ok(await waiting)
})

test('a wait ends without a grant when its hold is released', async () => {
  const { share } = shareOf(10)
  const [first, second] = [1, 2].map(() => share.hold({ group: 'open', address: 'a' }))
  assert.ok(first?.tryReserve(30))
  const waiting = second?.reserve(20, 60_000)
  second?.release()
  assert.deepEqual([await waiting, share.used, share.waiting], [false, 30, 0])
})

test('listings, batches and the time of an upload do not pace repair', () => {
  const observed: number[] = []
  const parts: RequestStatistics = {
    registry: new Registry(),
    countResponse: () => {},
    observeForeground: (ms) => observed.push(ms),
    countProblem: () => {},
    countShed: () => {},
    observeLoad: () => {}
  }
  const metrics = new RequestMetrics(parts)
  for (const operation of ['list', 'batch', 'other', 'put'] as const)
    metrics.record(operation, 200, 0, 995, 1000)
  assert.deepEqual(observed, [5])
})
