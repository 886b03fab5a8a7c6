/** The shop, both clients and the command line on a real cluster whose node n3 is slow or cut off. The tests run in order. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, test } from 'node:test'
import { waitFor } from '../../cli/common/wait-for.ts'
import { AnnealClient, unchanged } from '../../client/index.ts'
import { startTestCluster, type TestCluster } from '../../client/testing.ts'
import { Shop } from '../../examples/shop.ts'
import { run } from '../cli/fake-terminal.ts'
import { LossyProxy } from '../client/lossy-proxy.ts'
import { runScript, skip } from '../client/run-python.ts'

const command = [process.execPath, join(import.meta.dirname, '../../bin/anneal.js')]
const available = { r: 'available', w: 'available' } as const
const nextWeek = Date.now() + 8 * 86_400_000
let cluster: TestCluster
/** The instances of the shop on the two sides. */
let large: Shop
let small: Shop

before(async () => {
  cluster = await startTestCluster({ command, settings: { 'cluster.partitions': 16 } })
  const n3 = cluster.clientOf('n3')
  small = await Shop.open(n3)
  large = await Shop.open(cluster.clientOf('n1', 'n2'))
  await n3.setBucket('notes', available)
  await n3.setBucket('half', { w: 'available' })
  await n3.setBucket('documents', { type: 'crdt' })
  for (const key of ['a/1', 'a/2']) await n3.put('notes', key, '1', { w: 'all' })
})
after(() => cluster?.stop())

const itemsOf = async (shop: Shop, user: string) =>
  (await shop.cart(user)).lines.map(({ item }) => item).sort()
const storedCart = async (user: string) =>
  (
    await cluster.client
      .crdtBucket<{ lines?: object; removed?: object }>('shop-carts')
      .get(user, { r: 'all' })
  )?.value

test('a patch whose answer is lost counts once, and a late copy brings no line back', async (t) => {
  const proxy = await LossyProxy.start(cluster.urls.n1)
  t.after(() => proxy.close())
  const shop = await Shop.open(new AnnealClient({ nodes: [proxy.url] }))
  proxy.next['PATCH'] = 'lose'
  await shop.add('lossy', 'tea', 2)
  proxy.next['PATCH'] = 'delay'
  const milk = await shop.add('lossy', 'milk', 1)
  await shop.remove('lossy', milk.id)
  for (const _ of [1, 2]) assert.ok(await shop.cleanUp('lossy'))
  await proxy.deliverDelayed()
  const { lines } = await shop.cart('lossy')
  assert.deepEqual(
    lines.map(({ item, quantity }) => [item, quantity]),
    [['tea', 2]]
  )

  for (const _ of [1, 2]) assert.ok(await shop.cleanUp('lossy', nextWeek))
  const stored = await storedCart('lossy')
  assert.deepEqual(Object.keys({ ...stored?.lines, ...stored?.removed }), [lines[0]?.id])
  await assert.rejects(shop.remove('lossy', 'a/b'), RangeError)

  const session = await shop.logIn('lossy')
  proxy.next['PATCH'] = 'delay'
  assert.equal((await shop.refresh(session)).user, 'lossy')
  await shop.logOut(session)
  await proxy.deliverDelayed()
  assert.equal((await shop.refresh(session)).user, null)
})

test('an item that is added through n1 and removed through a slow n3 is gone', async () => {
  await cluster.slow('n3', 200)
  const users = Array.from({ length: 10 }, (_, index) => `slow-${index}`)
  await Promise.all(
    users.map(async (user) => {
      await large.add(user, 'milk', 1)
      // A starved machine may make the majority a second late.
      let seen = await small.cart(user)
      while (seen.minority) seen = await small.cart(user)
      assert.equal(seen.lines.length, 1)
      for (const { id } of seen.lines) await small.remove(user, id)
    })
  )
  await cluster.heal()
  for (const user of users) {
    await storedCart(user)
    await waitFor('the removal', null, async () => (await itemsOf(large, user)).length === 0)
  }
})

describe('while n3 is cut off', () => {
  const sessions = { kept: '', endedOnLarge: '', endedOnSmall: '' }
  let milk = ''

  before(async () => {
    for (const name of ['kept', 'endedOnLarge', 'endedOnSmall'] as const)
      sessions[name] = await small.logIn('ada')
    milk = (await small.add('ada', 'milk', 1)).id
    await cluster.cut('n3')
  })

  test('a cart stays writable through n3 alone', async () => {
    assert.equal((await small.add('ada', 'tea', 1)).minority, true)
    assert.deepEqual(await small.remove('ada', milk), { minority: true })
    const jam = await large.add('ada', 'jam', 1)
    await large.add('ada', 'bread', 1)
    await small.remove('ada', jam.id)
    assert.deepEqual(await itemsOf(small, 'ada'), ['tea'])
    assert.deepEqual(await small.cart('nobody'), { lines: [], minority: true })
    assert.equal(await large.cleanUp('ada'), false)
  })

  test('a user who is logged in can add an item, and a logout holds on its side', async () => {
    assert.deepEqual(await small.refresh(sessions.kept), { user: 'ada', minority: true })
    await small.add('ada', 'salt', 1)
    await large.logOut(sessions.endedOnLarge)
    assert.deepEqual(await small.logOut(sessions.endedOnSmall), { minority: true })
    const usersOn = (shop: Shop) =>
      Promise.all(
        [sessions.endedOnLarge, sessions.endedOnSmall].map(
          async (id) => (await shop.refresh(id)).user
        )
      )
    assert.deepEqual(await usersOn(large), [null, 'ada'])
    assert.deepEqual(await usersOn(small), ['ada', null])
  })

  test('an instance starts on the small side, and does not discover the other', async () => {
    const client = new AnnealClient({ nodes: [cluster.urls.n3] })
    const shop = await Shop.open(client)
    assert.equal((await shop.refresh(await shop.logIn('bob'))).user, 'bob')
    const properties = await client.setBucket('notes', available)
    assert.equal((await client.setBucket('notes', properties)).minority, true)
    await assert.rejects(client.setBucket('notes', { ttl: 5 }), { code: 'quorum_unavailable' })
    assert.deepEqual(client.nodes, [cluster.urls.n3])
  })

  test('a patch leaves a silent node for one that has no majority', async (t) => {
    const proxy = await LossyProxy.start(cluster.urls.n1)
    t.after(() => proxy.close())
    // Only the silence can end a call within the time of this test.
    const client = new AnnealClient({ nodes: [cluster.urls.n3, proxy.url], timeoutMs: 3_600_000 })
    const shop = await Shop.open(client)
    await client.get('plain', 'k')
    assert.equal(client.nodes[0], proxy.url)
    proxy.isSilent = true
    assert.equal((await shop.add('eve', 'tea', 1)).minority, true)
  })

  test('deleting a user reports the missing replica', async () => {
    await assert.rejects(large.deleteUser('bob'), { code: 'quorum_unavailable' })
  })

  test('every result of the client has the mark', async () => {
    const client = cluster.clientOf('n3')
    const { context } = await client.put('notes', 'two', '1')
    await client.put('notes', 'two', '2')
    const results = [
      // These three share a request.
      ...(await Promise.all(['a/1', 'two', 'none'].map((key) => client.get('notes', key)))),
      ...(await Promise.all(['x', 'y'].map((key) => client.put('notes', key, '1')))),
      await client.get('notes', 'none'),
      await client.head('notes', 'a/1'),
      await client.head('notes', 'two'),
      await client.getRange('notes', 'a/1', { start: 0 }),
      await client.update('plain', 'k', () => '1', { w: 'available' }),
      await client.delete('notes', 'two', { context }),
      await client.list('notes', { prefix: 'none' }),
      ...(await client.batch([{ op: 'get', bucket: 'notes', key: 'none' }])),
      ...(await Array.fromAsync(client.items('notes', { prefix: 'a/' }))),
      ...(await Array.fromAsync(client.details('notes', { prefix: 'a/' })))
    ]
    assert.deepEqual(
      results.map(({ minority }) => minority),
      Array(17).fill(true)
    )
    const refuse = (key: string) =>
      assert.rejects(client.put('notes', key, '1', { ifMatch: '0' }), {
        status: 412,
        minority: true
      })
    await refuse('x')
    await Promise.all(['x', 'y'].map(refuse))
    assert.ok(!('minority' in (await client.get('notes', 'x', { r: 1 }))))
  })

  test('a handle has default quorums, and reports the mark of every call', async () => {
    const client = cluster.clientOf('n3')
    const handle = client.siblingsBucket<number>('plain', {
      ...available,
      resolve: (all) => Math.max(...all)
    })
    const calls: ((options: { onMinority(): void }) => Promise<unknown>)[] = [
      (options) => handle.put('h', 1, options),
      async (options) => handle.put('h', 2, { ...options, replacing: await handle.get('h') }),
      (options) => handle.update('h', (n = 0) => n + 1, options),
      (options) => handle.update('h', () => unchanged, options),
      (options) => handle.get('none', options),
      (options) => handle.getMany(['none', 'neither'], options),
      (options) => handle.list({ prefix: 'none', ...options }).next(),
      (options) => handle.delete('gone', options)
    ]
    for (const call of calls) {
      let marks = 0
      await call({ onMinority: () => marks++ })
      assert.ok(marks > 0, String(call))
    }
    const entry = await handle.get('h')
    assert.deepEqual([entry?.value, entry?.minority], [3, true])
    assert.deepEqual(await handle.page({ prefix: 'h' }), {
      entries: [entry],
      cursor: null,
      minority: true
    })
    await assert.rejects(handle.get('h', { r: 'quorum' }), { code: 'quorum_unavailable' })

    const ops = [{ op: 'increment', path: '/n' }] as const
    const patched = await client.crdtBucket('documents', available).patch('k', ops)
    assert.deepEqual(patched, { document: { n: 1 }, expires: null, minority: true })
    const schema = { '~standard': { validate: () => ({ issues: [{ message: 'never' }] }) } }
    const unfit = await client.crdtBucket('documents', { ...available, schema }).patch('k', ops)
    assert.equal(unfit.document, null)
  })

  test('a delete by prefix accepts a minority only if the call names it', async () => {
    const client = cluster.clientOf('n3')
    const code = 'quorum_unavailable'
    const handle = client.siblingsBucket('notes', { ...available, resolve: ([first]) => first })
    await assert.rejects(client.deletePrefix('notes', 'a/'), { code, mayBeApplied: false })
    await assert.rejects(handle.deletePrefix('none/'), { code, mayBeApplied: false })
    await client.put('half', 'a/1', '1')
    await assert.rejects(client.deletePrefix('half', 'a/', { r: 1 }), { code, mayBeApplied: true })
    const result = await client.deletePrefix('notes', 'y', { w: 'available' })
    assert.deepEqual(result, { deleted: 1, spared: 0, minority: true })
    const across = await cluster.clientOf('n3', 'n1').deletePrefix('notes', 'a/2')
    assert.deepEqual(across, { deleted: 1, spared: 0 })
  })

  test('the command line says when an answer had no majority', async () => {
    const anneal = (line: string, stdin = '') =>
      run([...line.split(' '), '--node', cluster.urls.n3], { stdin })
    for (const [line, exitCode, stdin] of [
      ['put plain cli 1 --w available', 0],
      ['put plain cli 1 --w available --if-match 0', 1],
      ['get plain cli --r available', 0],
      ['get notes none', 1],
      ['patch documents cli {"op":"increment","path":"/n"} --w available', 0],
      ['ls notes --long', 0],
      ['delete notes none', 0],
      ['delete plain cli --w available', 0],
      ['import', 0, '{"bucket":"notes","key":"cli","text":"1"}\n'],
      ['delete notes --prefix cli --dry-run --w available', 0],
      ['delete notes --prefix cli --yes --w available', 0],
      ['bucket notes --r available', 0]
    ] as const) {
      const outcome = await anneal(`${line} --json`, stdin)
      const document = JSON.parse(outcome.stdout)
      assert.deepEqual(
        [line, outcome.exitCode, (document.error ?? document).minority],
        [line, exitCode, true]
      )
      assert.match(outcome.stderr, /only a minority/, line)
    }
    for (const line of [
      'export notes',
      'delete notes --prefix a/ --yes',
      'delete notes --prefix a/ --dry-run'
    ]) {
      const { exitCode, stdout } = await anneal(line)
      assert.deepEqual([line, exitCode, stdout], [line, 3, ''])
    }
    const exported = await anneal('export notes --r available')
    assert.match(exported.stdout, /"a\/1"/)
    assert.match(exported.stderr, /only a minority/)
  })

  test('Python has the mark too', { skip }, () => {
    runScript('available.py', cluster.urls.n3, cluster.urls.n1)
  })

  test('after the cut, both sides have every change, and both logouts hold', async () => {
    await assert.rejects(cluster.revive('n1'), /cut off/)
    await cluster.heal()
    for (const shop of [large, small]) {
      await waitFor('the sides to agree', null, async () => {
        const users = await Promise.all(
          Object.values(sessions).map(async (id) => (await shop.refresh(id)).user)
        )
        const items = await itemsOf(shop, 'ada')
        return `${users} ${items}` === 'ada,, bread,salt,tea'
      })
    }
    await large.deleteUser('ada')
    assert.equal(await storedCart('ada'), undefined)
    assert.equal((await small.refresh(sessions.kept)).user, null)
  })
})
