import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { deadlinesOf } from '../../../core/waiting.ts'
import {
  HintDelivery,
  type HintDeliveryOptions
} from '../../../repair/hinted-handoff/hint-delivery.ts'
import type { DeliveryOutcome } from '../../../repair/hinted-handoff/send-window.ts'
import { HintStore } from '../../../storage/hints/hint-store.ts'
import type { Database } from '../../../storage/rows/database.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Store } from '../../../storage/rows/store.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import { formatDot } from '../../../storage/versions/version-vector.ts'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'
import {
  keyOf,
  memoryDatabase,
  noDrops,
  openStore,
  put,
  writeOf
} from '../../storage/open-store.ts'
import { seededRandom } from '../../support/seeded-random.ts'
import { silentLog } from '../../support/silent-log.ts'
import { timeBudget } from '../pacing/time-budget.ts'

const acknowledged: DeliveryOutcome = { verdict: 'acknowledged', reason: 'acknowledged' }
const maxAgeMs = 60_000

interface Sent {
  readonly atMs: number
  readonly to: string
  readonly key: ObjectKey
  readonly versions: Versions
}

/** A real hint store and delivery, with scripted peers. */
class Bench {
  readonly time = new VirtualTime()
  readonly sent: Sent[] = []
  readonly missed: string[] = []
  readonly able = new Set<string>()
  replicas: readonly string[] = ['n2', 'n3', 'n4']
  epoch = 'one'
  inFlight = 0
  inFlightMax = 0
  roundTripMs = 5
  held = false
  isBusy = false
  readonly budget
  answer: (sent: Sent) => DeliveryOutcome = () => acknowledged
  readonly hints: HintStore
  readonly delivery: HintDelivery
  readonly #generateDot: (name: string) => Versions

  private constructor(
    store: Store,
    hints: HintStore,
    generateDot: (name: string) => Versions,
    time: VirtualTime
  ) {
    this.hints = hints
    this.#generateDot = generateDot
    this.time = time
    const options: HintDeliveryOptions = {
      selfId: 'n1',
      store,
      hints,
      clock: time.clock,
      timers: time.timers,
      deadlines: deadlinesOf(time.timers),
      random: seededRandom(1),
      pollMs: 1000,
      log: silentLog,
      generations: noDrops,
      maxAgeMs,
      partitionOf: () => 7,
      replicasOf: () => this.replicas,
      isMajority: (_key, ids) => 2 * ids.length > this.replicas.length,
      isLeaving: () => false,
      ringEpoch: () => this.epoch,
      canTake: (id) => this.able.has(id),
      isUp: (id) => this.able.has(id),
      otherRegionOf: () => null,
      send: ([to = ''], key, versions, _bytesInFlight, done) => {
        const sent = { atMs: time.nowMs, to, key, versions }
        this.sent.push(sent)
        this.inFlightMax = Math.max(this.inFlightMax, ++this.inFlight)
        time.schedule(() => {
          this.inFlight--
          done(to, this.answer(sent))
        }, this.roundTripMs)
      },
      isHeldHere: () => this.held,
      budget: timeBudget(time, () => (this.isBusy ? 1000 : 0)),
      onRangeMissed: (partition, target) => this.missed.push(`${target}/${partition}`)
    }
    this.budget = options.budget
    this.delivery = new HintDelivery(options)
  }

  static async open(database?: Database): Promise<Bench> {
    const time = new VirtualTime()
    const { store } = await openStore(database ?? (await memoryDatabase()), { timers: time.timers })
    const other = await openStore(await memoryDatabase())
    const hints = await HintStore.open({
      store,
      clock: time.clock,
      log: silentLog,
      bytesPerTargetMax: 1e9,
      partitionOf: () => 7,
      onReplace() {},
      onUnreadable() {},
      onRangeMissed() {},
      followDamage() {}
    })
    const generateDot = (name: string) =>
      put(other.store, keyOf(name), writeOf(name)).result.versions
    const bench = new Bench(store, hints, generateDot, time)
    bench.delivery.schedulePoll()
    return bench
  }

  keep(target: string, name: string): Versions {
    const versions = this.#generateDot(name)
    const key = keyOf(name)
    void this.hints.withHints([target], key, () => this.hints.put(target, key, versions))
    return versions
  }

  /** Delivers under client load, and returns the milliseconds from the first send to the last. */
  async deliverWhileBusy(count: number): Promise<number> {
    this.isBusy = true
    for (let i = 0; i < count; i++) this.keep('n2', `key ${i}`)
    this.able.add('n2')
    await this.time.runUntil(() => this.sent.length > 0, 5000)
    const beganMs = this.time.nowMs
    await this.time.runUntil(() => this.left === 0, 60_000)
    assert.equal(this.left, 0)
    return this.time.nowMs - beganMs
  }

  get left(): number {
    return this.hints.backlog().reduce((sum, { count }) => sum + count, 0)
  }
}

describe('hints are delivered', () => {
  it('once their target is back, with a bounded number in flight', async () => {
    const bench = await Bench.open()
    for (let i = 0; i < 1000; i++) bench.keep('n2', `key ${i}`)
    await bench.time.advance(10_000)
    assert.deepEqual([bench.sent.length, bench.left], [0, 1000])
    bench.able.add('n2')
    await bench.time.advance(10_000)
    assert.deepEqual([bench.sent.length, bench.left], [1000, 0])
    assert.ok(bench.sent.every(({ to }) => to === 'n2'))
    assert.ok(bench.inFlightMax > 8 && bench.inFlightMax <= 512, `${bench.inFlightMax}`)
    assert.equal(bench.delivery.counters.delivered, 1000)
    bench.delivery.close()
  })

  it('with a full window under client load, so that a long round trip costs little', async () => {
    const bench = await Bench.open()
    bench.roundTripMs = 50
    const roundTrips = (await bench.deliverWhileBusy(3000)) / bench.roundTripMs
    assert.ok(roundTrips < 15, `${roundTrips} round trips`)
    assert.ok(bench.budget.isRecovering)
    bench.delivery.close()
  })

  it('as routine work while they can only be read', async () => {
    const bench = await Bench.open()
    bench.isBusy = true
    for (let i = 0; i < 100; i++) bench.keep('n2', `key ${i}`)
    await bench.time.advance(2 * maxAgeMs)
    assert.equal(bench.delivery.counters.overdue, 100)
    assert.equal(bench.budget.recovery.workedMs, -Infinity)
    bench.delivery.close()
  })

  it('more slowly when the governor lowers the rate', async () => {
    const tookMs: number[] = []
    for (const rateFraction of [1, 1 / 4, 0]) {
      const bench = await Bench.open()
      bench.budget.setRate(0, rateFraction)
      tookMs.push(await bench.deliverWhileBusy(1000))
      bench.delivery.close()
    }
    const [full = 0, quarter = 0, least = 0] = tookMs
    assert.ok(quarter > 2 * full, `${quarter} ms, and ${full} ms at the full rate`)
    assert.ok(least > quarter && least < 1000, `${least} ms where nothing is left`)
  })

  it('but not deleted if they changed after they were sent', async () => {
    const bench = await Bench.open()
    bench.keep('n2', 'k')
    let later: Versions = []
    bench.answer = () => {
      if (later.length === 0) later = bench.keep('n2', 'k')
      return acknowledged
    }
    bench.able.add('n2')
    await bench.time.runUntil(() => later.length > 0, 10_000)
    assert.equal(bench.left, 1)
    await bench.time.advance(10_000)
    assert.equal(bench.left, 0)
    const dots = bench.sent.at(-1)?.versions.map(({ dot }) => formatDot(dot))
    assert.ok(dots?.includes(formatDot((later[0] ?? assert.fail()).dot)))
    bench.delivery.close()
  })

  it('after a backoff on backpressure, and none is deleted meanwhile', async () => {
    const bench = await Bench.open()
    for (let i = 0; i < 100; i++) bench.keep('n2', `key ${i}`)
    bench.answer = () => ({ verdict: 'backpressure', reason: 'overloaded' })
    bench.able.add('n2')
    await bench.time.advance(60_000)
    assert.equal(bench.left, 100)
    assert.ok(bench.sent.length < 100, `${bench.sent.length} in a minute`)
    assert.ok((bench.delivery.counters.failures.get('overloaded') ?? 0) > 3)
    bench.answer = () => acknowledged
    await bench.time.advance(60_000)
    assert.equal(bench.left, 0)
    bench.delivery.close()
  })

  it('even if some are refused', async () => {
    const bench = await Bench.open()
    for (let i = 0; i < 300; i++) bench.keep('n2', `key ${String(i).padStart(3, '0')}`)
    bench.answer = ({ key }) =>
      String(key.key) < 'key 200' ? { verdict: 'refused', reason: 'not_ready' } : acknowledged
    bench.able.add('n2')
    await bench.time.advance(120_000)
    assert.equal(bench.left, 200, 'the last 100 are through')
    assert.ok(bench.sent.length < 20_000, `${bench.sent.length}`)
    bench.answer = () => acknowledged
    await bench.time.advance(120_000)
    assert.equal(bench.left, 0)
    bench.delivery.close()
  })

  it('even if one breaks the link every time it is sent', async () => {
    const bench = await Bench.open()
    for (let i = 0; i < 300; i++) bench.keep('n2', `key ${i}`)
    const ending = (): Sent[] => bench.sent.filter(({ key }) => String(key.key) === 'key 7')
    bench.answer = ({ atMs }) => {
      const isLost = ending().some((other) => Math.abs(other.atMs - atMs) < 5)
      return isLost ? { verdict: 'backpressure', reason: 'lost' } : acknowledged
    }
    bench.able.add('n2')
    await bench.time.advance(300_000)
    assert.equal(bench.left, 1)
    const before = ending().length
    await bench.time.advance(300_000)
    assert.ok(ending().length > before, 'it has its turn again and again')
    bench.delivery.close()
  })

  it('with growing backoff if all remaining ones are refused', async () => {
    const bench = await Bench.open()
    for (let i = 0; i < 10; i++) bench.keep('n2', `key ${i}`)
    bench.answer = () => ({ verdict: 'refused', reason: 'not_ready' })
    bench.able.add('n2')
    await bench.time.advance(120_000)
    assert.ok(bench.sent.length >= 20 && bench.sent.length < 200, `${bench.sent.length}`)
    assert.equal(bench.left, 10)
    bench.delivery.close()
  })

  it('to a majority of the replicas if the target is no longer a replica', async () => {
    const bench = await Bench.open()
    bench.keep('n2', 'k')
    await bench.time.advance(10_000)
    bench.replicas = ['n3', 'n4', 'n5']
    bench.epoch = 'two'
    await bench.time.advance(10_000)
    assert.equal(bench.left, 1, 'no replica is up yet')
    bench.able.add('n4')
    await bench.time.advance(10_000)
    assert.deepEqual([bench.sent.length, bench.left], [0, 1], 'one of three is not enough')
    bench.able.add('n5')
    await bench.time.advance(10_000)
    assert.deepEqual([bench.sent.map(({ to }) => to), bench.left], [['n4', 'n5'], 0])
    assert.deepEqual([bench.delivery.counters.expired, bench.delivery.counters.delivered], [0, 1])
    bench.delivery.close()
  })

  it('at once on a flush', async () => {
    const bench = await Bench.open()
    bench.keep('n2', 'k')
    bench.delivery.close()
    const other = await Bench.open()
    other.keep('n2', 'k')
    for (const each of [bench, other]) await each.time.runUntil(() => each.left === 1, 10)
    other.able.add('n2')
    const before = other.time.nowMs
    let flushed = false
    void other.delivery.flush().then(() => {
      flushed = true
    })
    await other.time.runUntil(() => flushed, 1000)
    assert.ok(flushed && other.time.nowMs - before < 100)
    assert.deepEqual([other.left, bench.left], [0, 1])
    other.delivery.close()
  })
})

describe('hints that have expired', () => {
  it('go to the other replicas, and the partition is marked', async () => {
    const bench = await Bench.open()
    bench.keep('n2', 'k')
    bench.able.add('n3').add('n4')
    await bench.time.advance(maxAgeMs / 2)
    assert.equal(bench.sent.length, 0)
    await bench.time.advance(maxAgeMs * 2)
    assert.deepEqual([bench.sent.map(({ to }) => to), bench.left], [['n3', 'n4'], 0])
    assert.deepEqual(bench.missed, ['n2/7'])
    assert.deepEqual([bench.delivery.counters.expired, bench.delivery.counters.delivered], [1, 0])
    bench.delivery.close()
  })

  it('stay, and are counted, if no majority of the replicas is up', async () => {
    const bench = await Bench.open()
    bench.keep('n2', 'k')
    bench.able.add('n3')
    await bench.time.advance(maxAgeMs * 3)
    assert.deepEqual([bench.sent.length, bench.left, bench.missed], [0, 1, []])
    assert.equal(bench.delivery.counters.overdue, 1)
    bench.able.add('n2')
    await bench.time.advance(10_000)
    assert.deepEqual([bench.left, bench.delivery.counters.overdue], [0, 0])
    assert.equal(bench.delivery.counters.delivered, 1, 'the target is served before its substitute')
    bench.delivery.close()
  })

  it('stay until a majority has acknowledged them', async () => {
    const bench = await Bench.open()
    bench.replicas = ['n2', 'n3', 'n4', 'n5', 'n6']
    const refusing = new Set(['n5', 'n6'])
    bench.answer = ({ to }) =>
      refusing.has(to) ? { verdict: 'refused', reason: 'not_ready' } : acknowledged
    bench.keep('n2', 'k')
    bench.able.add('n3').add('n4').add('n5').add('n6')
    await bench.time.advance(maxAgeMs * 3)
    assert.deepEqual([bench.left, bench.missed], [1, []])
    refusing.delete('n6')
    await bench.time.advance(maxAgeMs)
    assert.deepEqual([bench.left, bench.missed], [0, ['n2/7']])
    bench.delivery.close()
  })

  it('go only to the other replicas if the local row covers them', async () => {
    const bench = await Bench.open()
    bench.replicas = ['n1', 'n2', 'n3']
    bench.held = true
    bench.keep('n2', 'k')
    bench.able.add('n1')
    await bench.time.advance(maxAgeMs * 3)
    assert.deepEqual([bench.left, bench.sent.length, bench.missed], [1, 0, []])
    bench.able.add('n3')
    await bench.time.advance(maxAgeMs)
    assert.deepEqual([bench.sent.map(({ to }) => to), bench.left], [['n3'], 0])
    assert.deepEqual([bench.missed, bench.delivery.counters.expired], [['n2/7'], 1])
    bench.delivery.close()
  })

  it('are dropped if this node is the only replica and its row covers them', async () => {
    const bench = await Bench.open()
    bench.replicas = ['n1']
    bench.held = true
    bench.keep('n2', 'k')
    bench.able.add('n1')
    await bench.time.advance(10_000)
    assert.deepEqual([bench.left, bench.sent.length], [0, 0])
    bench.delivery.close()
  })
})

describe('hints for a former replica', () => {
  it('reach a majority although an earlier replica in the list refuses every one', async () => {
    const bench = await Bench.open()
    for (let i = 0; i < 40; i++) bench.keep('n9', `key ${i}`)
    for (const id of bench.replicas) bench.able.add(id)
    const full: DeliveryOutcome = { verdict: 'backpressure', reason: 'disk_full' }
    bench.answer = ({ to }) => (to === 'n2' ? full : acknowledged)
    await bench.time.runUntil(() => bench.left === 0, 600_000)
    assert.equal(bench.left, 0)
  })
})
