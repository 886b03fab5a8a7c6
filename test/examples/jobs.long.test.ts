import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { promisify } from 'node:util'
import { AnnealClient, retry } from '../../examples/anneal.ts'
import * as booking from '../../examples/booking.ts'
import * as tenants from '../../examples/drop-tenant.ts'
import * as flags from '../../examples/feature-flags.ts'
import * as orders from '../../examples/last-orders.ts'
import * as limits from '../../examples/rate-limit.ts'
import * as sessions from '../../examples/sessions.ts'
import { Shop } from '../../examples/shop.ts'
import * as accounts from '../../examples/sign-up.ts'
import { total, transfer } from '../../examples/transfer.ts'
import * as names from '../../examples/unique-name.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { outputs } from './outputs.ts'
import { UnluckyClient } from './unlucky-client.ts'

const examples = join(import.meta.dirname, '../../examples')
let cluster: ClusterProcess

before(async () => {
  cluster = await ClusterProcess.start()
})
after(() => cluster?.stop())

const times = <T>(length: number, action: (index: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length }, (_, index) => action(index)))

/** Two instances of an application, which prefer different nodes, and a client that checks their work. */
interface Application {
  readonly a: UnluckyClient
  readonly b: UnluckyClient
  readonly checker: AnnealClient
  readonly round: number
  either(index: number): UnluckyClient
  deliverLateWrites(): Promise<unknown>
}

function application(round: number): Application {
  const a = new UnluckyClient({ nodes: cluster.urls })
  const b = new UnluckyClient({ nodes: cluster.urls.toReversed() })
  return {
    a,
    b,
    checker: new AnnealClient({ nodes: cluster.urls }),
    round,
    either: (index) => (index % 2 === 0 ? a : b),
    deliverLateWrites: () => Promise.all([a.deliverLateWrites(), b.deliverLateWrites()])
  }
}

const jobs: Record<string, (application: Application) => Promise<void>> = {
  async 'a logout holds'({ a, b, checker, deliverLateWrites }) {
    const ids = await times(6, async () => {
      const id = await sessions.logIn(a, 'ada')
      assert.deepEqual(await sessions.refresh(b, id), { user: 'ada' })
      const change = sessions
        .setTheme(b, id, 'dark')
        .catch((error) => assert.equal(error.message, 'the session has ended'))
      await Promise.all([change, sessions.refresh(b, id), sessions.logOut(a, id)])
      return id
    })
    await deliverLateWrites()
    for (const id of ids) assert.equal(await sessions.refresh(checker, id), null)
  },

  async 'exactly one user gets a name, and knows it'({ checker, round, ...application }) {
    await times(3, async (index) => {
      const name = `name-${round}-${index}`
      const won = await times(6, (user) => names.claim(application.either(user), name, `${user}`))
      await application.deliverLateWrites()
      const owner = await retry(() => checker.get('names', name))
      assert.ok(owner.kind === 'value')
      assert.deepEqual(
        won.flatMap((hasWon, user) => (hasWon ? [`${user}`] : [])),
        [owner.json()]
      )
      await times(6, (user) => names.release(application.either(user), name, `${user}`))
      assert.ok(await names.claim(checker, name, 'next'))
    })
  },

  async 'an address has one account, and its owner knows it'({ checker, round, ...application }) {
    await times(3, async (index) => {
      const prefix = `${round}-${index}/`
      const applicants = await times(4, async (user) => {
        const email = `${user < 2 ? 'ada' : 'Ada'}-${round}-${index}@example.com`
        const account = { id: `${prefix}${user}`, email, name: `user ${user}` }
        return { account, hasWon: await accounts.signUp(application.either(user), account) }
      })
      await application.deliverLateWrites()
      const owner = await accounts.findByEmail(checker, `ada-${round}-${index}@example.com`)
      const winners = applicants.flatMap(({ account, hasWon }) => (hasWon ? [account] : []))
      assert.deepEqual(winners, [owner])
      const stored = await retry(() =>
        checker
          .consistentBucket('accounts')
          .getMany(applicants.map(({ account }) => `id/${account.id}`))
      )
      assert.deepEqual(
        stored.flatMap((entry) => entry?.value ?? []),
        [owner]
      )
    })
  },

  async 'one account gets a new address, and a change or a delete frees the old one'({
    either,
    checker,
    round
  }) {
    const [id, wanted] = [(index: number) => `mover-${round}-${index}`, `wanted-${round}`]
    await times(3, (index) =>
      accounts.signUp(checker, { id: id(index), email: id(index), name: 'Ada' })
    )
    const won = await times(3, (index) => accounts.changeEmail(either(index), id(index), wanted))
    const isFreed = await times(
      3,
      async (index) => (await retry(() => accounts.findByEmail(checker, id(index)))) === null
    )
    assert.deepEqual([won.filter(Boolean).length, isFreed], [1, won])
    await accounts.deleteAccount(checker, id(won.indexOf(true)))
    assert.ok(await accounts.changeEmail(checker, id(won.indexOf(false)), wanted))
  },

  async 'transfers take effect once, and overdraw no account'({ either, checker, round }) {
    const [from, to] = [`from-${round}`, `to-${round}`]
    const balances = checker.consistentBucket<number>('balances')
    await balances.atomic().put(from, 30).put(to, 0).commit()
    const [refused, totals] = await Promise.all([
      times(4, (index) => transfer(either(index), from, to, 10).catch((error) => error.message)),
      times(2, () => retry(() => total(checker, [from, to])))
    ])
    assert.deepEqual(totals, [30, 30])
    assert.deepEqual(refused.filter(Boolean), ['the amount is not available'])
    const entries = await balances.transaction((tx) => tx.getMany([from, to]))
    assert.deepEqual(
      entries.map((entry) => entry?.value),
      [0, 30]
    )
  },

  async 'each seat is booked once, and its owner knows it'({ either, checker, ...application }) {
    const event = `event-${application.round}`
    await times(4, (index) => booking.announce(either(index), event, 4))
    const booked = await times(6, (index) =>
      booking.book(either(index), event, `${index}`).then(
        () => [`${index}`],
        (error) => (error.message === 'sold out' ? [] : Promise.reject(error))
      )
    )
    await application.deliverLateWrites()
    const read = await retry(() => checker.get('events', event))
    assert.ok(read.kind === 'value')
    assert.equal(booked.flat().length, 4)
    assert.deepEqual(read.json<{ bookings: string[] }>().bookings.toSorted(), booked.flat())
  },

  async 'a limit is never exceeded'({ either, round }) {
    const allowed = await times(20, (index) => limits.allow(either(index), `${round}`, 10, 3600))
    assert.ok(allowed.filter(Boolean).length <= 10)
    assert.ok(await limits.allow(either(0), `other-${round}`, 1000, 3600))
  },

  async 'a cart counts each addition once, and a removed item stays removed'(application) {
    const { a, b, checker, round, deliverLateWrites } = application
    const [phone, laptop, viewer] = await Promise.all([
      Shop.open(a),
      Shop.open(b),
      Shop.open(checker)
    ])
    const user = `user-${round}`
    const milks = await times(6, (index) => (index % 2 ? phone : laptop).add(user, 'milk', 1))
    await Promise.all([
      ...milks.map(({ id }) => phone.remove(user, id)),
      times(6, () => laptop.add(user, 'tea', 2))
    ])
    await viewer.cleanUp(user)
    await deliverLateWrites()
    const { lines } = await viewer.cart(user)
    assert.deepEqual(
      lines.map(({ item, quantity }) => [item, quantity]),
      Array(6).fill(['tea', 2])
    )
  },

  async 'the last orders come once each, the newest first'({ either, round, ...application }) {
    const user = `user-${round}`
    const placed = await times(12, async (index) => {
      const order = { id: `${index}`, placedAt: new Date(index * 1000).toISOString(), item: 'tea' }
      await orders.place(either(index), user, order)
      await orders.place(either(index), `${user}/x`, { ...order, item: 'of another user' })
      return order
    })
    await application.deliverLateWrites()
    const last = await orders.lastOrders(application.checker, user, 5)
    assert.deepEqual(last, placed.toReversed().slice(0, 5))
    // A new order does not shift the next page.
    const newest = { id: 'newest', placedAt: new Date(60_000).toISOString(), item: 'tea' }
    await orders.place(either(0), user, newest)
    const next = await orders.lastOrders(application.checker, user, 10, last.at(-1))
    assert.deepEqual(next, placed.toReversed().slice(5))
  },

  async 'a late write does not switch a flag back'({ a, checker, deliverLateWrites }) {
    for (const isOn of [false, false, false, true]) await flags.setFlag(a, 'switched', isOn)
    await deliverLateWrites()
    const read = await retry(() => checker.get('flags', 'switched'))
    assert.equal(read.kind === 'value' && read.json(), true)
  },

  async "a late write does not replace a tenant's newer value"({ a, checker, deliverLateWrites }) {
    const id = await tenants.createTenant(a)
    // The first attempt to save the old text is the write that arrives late.
    for (const text of ['old', 'new']) await tenants.save(a, id, 'note', text)
    await deliverLateWrites()
    const read = await retry(() => checker.get(`tenant-${id}`, 'note'))
    assert.equal(read.kind === 'value' && read.json(), 'new')
  },

  async 'a dropped tenant leaves nothing, and its neighbour loses nothing'(application) {
    const { a, b, checker, deliverLateWrites } = application
    const [gone, kept] = await Promise.all([tenants.createTenant(a), tenants.createTenant(b)])
    await times(5, (index) => tenants.save(b, gone, `${index}`, 'x'))
    await times(5, (index) => tenants.save(b, kept, `${index}`, 'x'))
    const racing = times(5, (index) =>
      tenants
        .save(b, gone, `racing-${index}`, 'x')
        .catch((error) => assert.equal(error.message, 'the tenant is closed'))
    )
    await Promise.all([racing, tenants.dropTenant(a, gone)])
    await deliverLateWrites()
    await assert.rejects(tenants.save(b, gone, 'later', 'x'), /closed/)
    const keysOf = async (id: string) => (await retry(() => checker.list(`tenant-${id}`))).keys
    // The list of buckets comes from counters, which may lag behind a write.
    await cluster.node(2).until('has no keys of the dropped tenant', async () => {
      await tenants.sweep(checker)
      return (await keysOf(gone)).length === 0
    })
    assert.deepEqual(await keysOf(kept), ['0', '1', '2', '3', '4'])
  }
}

test('each example runs as a program', async () => {
  const env = { ANNEAL_NODE: cluster.urls.join() }
  for (const [name, output] of Object.entries(outputs)) {
    const file = join(examples, `${name}.ts`)
    const { stdout } = await promisify(execFile)(process.execPath, [file], { env })
    assert.match(stdout, output)
  }
})

test('the example of the README prints what it says', async () => {
  const source = readFileSync(join(examples, 'hello.ts'), 'utf8')
  const script = source.replace(/\['http.*'\]/, JSON.stringify(cluster.urls))
  const args = ['--input-type=module-typescript', '--eval', script]
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: examples, env: {} })
  assert.equal(stdout, source.slice(source.lastIndexOf('// ') + 3))
})

test('the jobs hold with unknown outcomes, before, while and after a node is killed', async (t) => {
  const { checker } = application(0)
  const follower = follow(new AnnealClient({ nodes: cluster.urls }), t.signal)
  await follower.until(() => true)
  for (const round of [1, 2, 3]) {
    const running = Object.entries(jobs).map(([name, job]) =>
      job(application(round)).catch((cause) => {
        throw new Error(`round ${round}: ${name}`, { cause })
      })
    )
    if (round === 2) {
      const kill = () => cluster.node(1).end('SIGKILL')
      running.push(Promise.race(running).then(async () => void (await kill())))
    }
    await Promise.all(running)
    await flags.setFlag(checker, `round-${round}`, true)
    await flags.deleteFlag(checker, `round-${round - 1}`)
    await follower.until((all) => all.has(`round-${round}`) && !all.has(`round-${round - 1}`))
  }

  // A drop expires the cursor of the watch.
  await retry(() => checker.dropBucket('flags'))
  await flags.setFlag(checker, 'fresh', true)
  await follower.until((all) => all.size === 1 && all.get('fresh') === true)
})

function follow(client: AnnealClient, signal: AbortSignal) {
  const changes = new EventEmitter()
  let latest: Map<string, boolean> | null = null
  const run = async () => {
    for await (latest of flags.followFlags(client, signal)) changes.emit('change')
  }
  run().catch((error) => changes.emit('error', error))
  return {
    async until(holds: (all: Map<string, boolean>) => boolean): Promise<void> {
      while (latest === null || !holds(latest)) await once(changes, 'change')
    }
  }
}
