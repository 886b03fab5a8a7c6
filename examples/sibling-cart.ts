/**
 * The cart of the Dynamo paper, which keeps the writes of both sides of a partition as siblings. A plain union would bring removed
 * items back, so the cart also remembers the ids of its removed lines. Give each cart a new id.
 * To keep the carts writable on the smaller side too, set the bucket's `r` and `w` to 1.
 */
import { type AnnealClient, connect } from './anneal.ts'

type Line = { readonly id: string; readonly item: string }
type Cart = { readonly lines: readonly Line[]; readonly removed: readonly string[] }

/** The result is the same in any order, and if a value comes twice. */
function resolve(carts: readonly Cart[]): Cart {
  const removed = new Set(carts.flatMap((cart) => cart.removed))
  const lines = new Map(carts.flatMap((cart) => cart.lines).map((line) => [line.id, line]))
  return { lines: [...lines.values()].filter(({ id }) => !removed.has(id)), removed: [...removed] }
}

const cartsOf = (client: AnnealClient) => client.siblingsBucket<Cart>('sibling-carts', { resolve })

export function add(client: AnnealClient, cart: string, item: string) {
  const added = { lines: [{ id: crypto.randomUUID(), item }], removed: [] }
  return cartsOf(client).update(cart, (old) => resolve([old ?? added, added]))
}

/** Removes the lines of an item that this device can see. A line that is added meanwhile stays. */
export function remove(client: AnnealClient, cart: string, item: string) {
  const without = (old: Cart = resolve([])) => {
    const removed = old.lines.filter((line) => line.item === item).map(({ id }) => id)
    return resolve([old, { lines: [], removed }])
  }
  return cartsOf(client).update(cart, without)
}

const client = connect()
const cart = crypto.randomUUID()
await add(client, cart, 'tea')
await add(client, cart, 'milk')
// A second device has read the cart before the removal, and writes its own version afterwards.
const stale = await cartsOf(client).get(cart)
await remove(client, cart, 'milk')
const jam = { lines: [{ id: crypto.randomUUID(), item: 'jam' }], removed: [] }
await cartsOf(client).put(cart, resolve([stale?.value ?? jam, jam]), { replacing: stale })
const merged = await cartsOf(client).get(cart)
console.log('the cart has', merged?.value.lines.map(({ item }) => item).sort())
