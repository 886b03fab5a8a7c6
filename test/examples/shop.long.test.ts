/** Two instances of the shop change the same carts through kills, cuts and slow links. `SEED` repeats an order of faults. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { waitFor } from '../../cli/common/wait-for.ts'
import { startTestCluster, type TestCluster, type TestNodeId } from '../../client/testing.ts'
import { Shop } from '../../examples/shop.ts'

const command = [process.execPath, join(import.meta.dirname, '../../bin/anneal.js')]
const users = ['ada', 'bob', 'eve']
const stepsPerPhase = 12

/** What the users of one cart know. */
interface Known {
  /** The item of each acknowledged line, by its id. No two lines have the same item. */
  readonly added: Map<string, string>
  /** The lines that a user has seen on either side, and has not yet begun to remove. */
  readonly seen: Set<string>
  readonly removing: Set<string>
  /** The lines whose addition or removal had a majority. */
  readonly surelyAdded: Set<string>
  readonly surelyRemoved: Set<string>
}

type Fault = (cluster: TestCluster, work: () => Promise<unknown>) => Promise<unknown>

/** Each fault begins and ends while calls are under way, and also lasts for a phase of its own. */
const between =
  (begin: (cluster: TestCluster) => Promise<unknown>, end: typeof begin): Fault =>
  async (cluster, work) => {
    await Promise.all([begin(cluster), work()])
    await work()
    await Promise.all([end(cluster), work()])
  }
const heal = (cluster: TestCluster) => cluster.heal()
const cut = (node: TestNodeId) => between((cluster) => cluster.cut(node), heal)
const slow = (node: TestNodeId, ms: number) => between((cluster) => cluster.slow(node, ms), heal)
const kill = (node: TestNodeId) =>
  between(
    (cluster) => cluster.kill(node),
    (cluster) => cluster.revive(node)
  )
/** Leaves two nodes that cannot reach each other. */
const killAndCut = between(
  (cluster) => Promise.all([cluster.kill('n2'), cluster.cut('n3')]),
  (cluster) => Promise.all([cluster.heal(), cluster.revive('n2')])
)

test('no call fails, no added item is lost, and no removed item returns', async (t) => {
  let state = Number(process.env['SEED'] ?? 1 + Math.floor(Math.random() * 1e9))
  t.diagnostic(`SEED=${state}`)
  const below = (count: number) => {
    state = (state * 48_271) % 2_147_483_647
    return state % count
  }
  const left = [
    cut('n3'),
    cut('n1'),
    kill('n1'),
    kill('n3'),
    slow('n3', 300),
    slow('n1', 1200),
    killAndCut
  ]
  const faults = Array.from({ length: left.length }).flatMap(() =>
    left.splice(below(left.length), 1)
  )

  await using cluster = await startTestCluster({ command, settings: { 'cluster.partitions': 16 } })
  // Each instance has a second node, for the time in which its first is dead.
  const shops = [
    await Shop.open(cluster.clientOf('n1', 'n2')),
    await Shop.open(cluster.clientOf('n3', 'n2'))
  ]
  const known = new Map<string, Known>(
    users.map((user) => [
      user,
      {
        added: new Map(),
        seen: new Set(),
        removing: new Set(),
        surelyAdded: new Set(),
        surelyRemoved: new Set()
      }
    ])
  )
  let [items, marks] = [0, 0]

  async function look(shop: Shop, user: string, cart: Known): Promise<void> {
    const [added, removed] = [[...cart.surelyAdded], new Set(cart.surelyRemoved)]
    const { lines, minority } = await shop.cart(user)
    const ids = new Set(lines.map(({ id }) => id))
    for (const id of ids.difference(cart.removing)) cart.seen.add(id)
    if (minority) return
    assert.deepEqual([...ids.intersection(removed)], [], 'removed lines have returned')
    assert.deepEqual(
      added.filter((id) => !ids.has(id) && !cart.removing.has(id)),
      [],
      'lines are lost'
    )
  }

  async function step(shop: Shop, user: string, cart: Known): Promise<void> {
    const choice = below(10)
    const [seen] = cart.seen
    if (choice < 4) {
      const item = `item-${items++}`
      const { id, minority } = await shop.add(user, item, 1)
      cart.added.set(id, item)
      if (minority) marks++
      else cart.surelyAdded.add(id)
    } else if (choice < 6 && seen !== undefined) {
      cart.seen.delete(seen)
      cart.removing.add(seen)
      if (!(await shop.remove(user, seen)).minority) cart.surelyRemoved.add(seen)
    } else if (choice === 9) await shop.cleanUp(user)
    else await look(shop, user, cart)
  }

  const work = () =>
    Promise.all(
      shops.flatMap((shop) =>
        [...known].map(async ([user, cart]) => {
          const endMs = performance.now() + 2000
          for (let steps = 0; steps < stepsPerPhase && performance.now() < endMs; steps++)
            await step(shop, user, cart)
        })
      )
    )
  for (const fault of faults) await fault(cluster, work)

  assert.ok(marks > 0)
  for (const [user, { added, removing }] of known) {
    assert.ok(removing.size > 0)
    const expected = [...added].flatMap(([id, item]) => (removing.has(id) ? [] : [item])).sort()
    for (const shop of shops) {
      const itemsNow = async () => (await shop.cart(user)).lines.map(({ item }) => item).sort()
      const isClean = () => shop.cleanUp(user, Date.now() + 8 * 86_400_000)
      await waitFor('every replica', null, isClean)
      await waitFor('the cart', null, async () => `${await itemsNow()}` === `${expected}`).catch(
        () => {}
      )
      assert.deepEqual(await itemsNow(), expected)
    }
  }
  t.diagnostic(`${items} additions, of which ${marks} had no majority`)
})
