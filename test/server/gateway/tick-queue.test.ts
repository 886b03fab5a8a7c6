import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { loadOf, TickQueue } from '../../../server/gateway/tick-queue.ts'
import { acceptsPerTick } from '../../../server/process/client-port.ts'
import { systemClock, systemTimers } from '../../../server/process/system-ports.ts'

const queue = new TickQueue(systemClock)

/** The order of events for requests that arrive in one tick and each send a message at its end. */
async function orderOf(requests: number, bytes = 0): Promise<string[]> {
  const order: string[] = []
  const send = () => order.push('sent')
  const carryOut = async () => {
    await queue.join({ group: 'shop', address: 'a' }, loadOf(bytes))
    order.push('begun')
    systemTimers.atEndOfTick(send)
  }
  const ended = Array.from({ length: requests }, carryOut)
  for (let tick = 1; tick <= 3; tick++) {
    await nextTick()
    order.push(`tick ${tick}`)
  }
  await Promise.all(ended)
  return order
}

const ticks = ['tick 1', 'tick 2', 'tick 3']

test('a single request runs and sends in the same tick', async () => {
  assert.deepEqual(await orderOf(1), ['begun', 'sent', ...ticks])
})

test('all requests of a batch run before anything is sent', async () => {
  assert.deepEqual(await orderOf(2), ['begun', 'begun', 'sent', 'sent', ...ticks])
})

test('one batch sends before the next one runs', async () => {
  const some = (count: number) => [
    ...Array.from({ length: count }, () => 'begun'),
    ...Array.from({ length: count }, () => 'sent')
  ]
  const expected = [...some(32), 'tick 1', ...some(32), 'tick 2', ...some(6), 'tick 3']
  assert.deepEqual(await orderOf(70), expected)
})

test('a large value is written in a tick of its own', async () => {
  const expected = ['tick 1', 'tick 2', 'tick 3'].flatMap((tick) => ['begun', 'sent', tick])
  assert.deepEqual(await orderOf(3, 1024 * 1024), expected)
})

test('the backlog of one access token does not delay another', async () => {
  const order: string[] = []
  const join = (group: string) =>
    queue.join({ group, address: 'a' }, 1).then(() => order.push(group))
  await Promise.all(['flood', 'flood', 'flood', 'shop'].map(join))
  assert.deepEqual(order, ['flood', 'shop', 'flood', 'flood'])
})

const flood = { group: 'flood', address: 'a' }

/** Returns a queue with a clock that the test sets, and a function that adds whole batches of `flood`. */
function queueAt() {
  const time = { ms: 0 }
  const own = new TickQueue({ now: () => time.ms, monotonic: () => time.ms })
  const fill = (batches: number) => Array.from({ length: batches }, () => own.join(flood, 1))
  const leave = (clients: number) => {
    for (let i = 0; i < clients; i++) own.overload.noteUnserved()
  }
  return { own, time, fill, leave }
}

test('patient clients may queue up, and none of their requests is refused or expires', async () => {
  const { own, time, fill } = queueAt()
  const waiting = fill(30)
  time.ms = 4000
  assert.equal(own.overload.requestsMax, Infinity)
  assert.deepEqual(new Set(await Promise.all(waiting)), new Set(['delayed']))
})

test('once clients give up, the limit is what the node finishes in a ninth of a second, and then it grows back', async () => {
  const { own, time, fill, leave } = queueAt()
  const limitAfter = (ms: number) => {
    for (const endMs = time.ms + ms; time.ms < endMs; time.ms++)
      own.overload.noteFinished(2, time.ms)
    return Math.round(own.overload.requestsMax / 10) * 10
  }
  limitAfter(5000)
  const waiting = fill(2)
  leave(10)
  assert.equal(own.overload.isPresent, false, 'one client in a hundred shows nothing')
  leave(20)
  assert.deepEqual([0, 5000, 3000].map(limitAfter), [220, 880, Infinity])
  await Promise.all(waiting)
})

test('a standing queue holds the limit without further departures, and patient clients still get it back', async () => {
  const { own, time, fill, leave } = queueAt()
  const waitAfter = async (ms: number) => {
    for (const endMs = time.ms + ms; time.ms < endMs;) {
      const waiting = fill(1)
      time.ms += 200
      await Promise.all(waiting)
    }
    return Math.round(own.overload.waitMsMax)
  }
  const waiting = fill(2)
  leave(10)
  await Promise.all(waiting)
  assert.deepEqual([await waitAfter(0), await waitAfter(20_000)], [110, 156])
  assert.equal(await waitAfter(110_000), Infinity)
})

test('for minutes after clients have left, a standing queue with new connections is an overload at once', async () => {
  const { own, time, fill, leave } = queueAt()
  const isOverloadedBy = async (waitMs: number, connections: number) => {
    time.ms += 10_000
    const waiting = fill(1)
    for (let i = 0; i < connections; i++) own.noteAccept()
    time.ms += waitMs
    await Promise.all(waiting)
    await nextTick()
    return own.overload.isPresent
  }
  assert.equal(await isOverloadedBy(200, 10), false, 'all clients have been patient so far')
  const waiting = fill(2)
  leave(10)
  await Promise.all(waiting)
  assert.equal(await isOverloadedBy(200, 0), false, 'a bulk load keeps its connections')
  assert.equal(await isOverloadedBy(10, 10), false, 'the queue is short')
  assert.equal(await isOverloadedBy(200, 10), true)
  time.ms += 300_000
  assert.equal(await isOverloadedBy(200, 10), false)
})

test('the old requests of an overloaded queue end in one tick, and the new ones start in it', async () => {
  const { own, time, fill, leave } = queueAt()
  const old = fill(20)
  time.ms = 600
  const young = fill(1)
  leave(10)
  const outcomes = await Promise.all([...old, ...young])
  assert.deepEqual(outcomes, [...Array(20).fill('expired'), 'delayed'])
  assert.equal(own.ticks, 1)
})

test('clients that leave an idle node show no overload', () => {
  const { own, leave } = queueAt()
  leave(100)
  assert.equal(own.overload.isPresent, false)
})

test('a flood of connections delays a batch by two ticks at most', async () => {
  const { own, fill } = queueAt()
  let hasStarted = false
  void Promise.all(fill(1)).then(() => {
    hasStarted = true
  })
  while (!hasStarted) {
    for (let i = 0; i < acceptsPerTick; i++) own.noteAccept()
    await nextTick()
  }
  assert.equal(own.ticks, 3)
})

test('an overloaded node is swamped while the ticks without a batch leave connections in the kernel', async () => {
  const { own, fill, leave } = queueAt()
  const swampedAfter = async (ticks: readonly number[]) => {
    const states = []
    for (const connections of ticks) {
      for (let i = 0; i < connections; i++) own.noteAccept()
      await nextTick()
      states.push(own.isSwamped)
    }
    return states
  }
  const full = acceptsPerTick
  assert.deepEqual(await swampedAfter([full, full, full, 0]), [false, false, false, false])
  const waiting = fill(2)
  leave(10)
  assert.deepEqual(await swampedAfter([full, full, full, 0]), [false, true, true, false])
  await Promise.all(waiting)
})

test('a node is delayed after a stall for as long as that lasted, but at most for ten seconds', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  const { own, time } = queueAt()
  own.watchEventLoop()
  const delayedMsAfter = (stallMs: number) => {
    time.ms += stallMs
    const sinceMs = time.ms
    for (t.mock.timers.tick(250); own.isDelayed; t.mock.timers.tick(250)) time.ms += 250
    return time.ms - sinceMs
  }
  assert.deepEqual([250, 3000, 3_600_000].map(delayedMsAfter), [0, 3000, 10_000])
})

test('the newest handshakes go first, those without a client take no turn, and requests pass them', async () => {
  const { own } = queueAt()
  const begun: number[] = []
  for (let i = 0; i < 1000; i++) own.queueHandshake(flood, () => i % 100 === 0 && begun.push(i) > 0)
  await own.join(flood, 1)
  assert.equal(own.ticks, 1)
  while (begun.length < 10) await nextTick()
  assert.deepEqual(begun, [900, 800, 700, 600, 500, 400, 300, 200, 100, 0])
  assert.ok(own.ticks <= 4)
})
