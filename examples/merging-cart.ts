/**
 * A cart that stays writable in a region that is cut off. It has two sets that only grow: the added lines, and the ids of the
 * removed ones. So every patch is safe to repeat, and one that arrives late cannot bring an item back. Give each cart a new id.
 */
import { type AnnealClient, connect, retry } from './anneal.ts'

type Line = { readonly id: string; readonly item: string; readonly quantity: number }
type Cart = { readonly added?: readonly Line[]; readonly removed?: readonly string[] }

const cartsOf = (client: AnnealClient) =>
  client.crdtBucket<Cart>('merging-carts', { ttlSeconds: 30 * 86_400 })

export async function add(client: AnnealClient, cart: string, item: string, quantity: number) {
  // A set holds this line once, however often the patch is applied.
  const line: Line = { id: crypto.randomUUID(), item, quantity }
  await retry(() => cartsOf(client).patch(cart, [{ op: 'add', path: '/added', value: line }]))
}

/** Removes the lines of an item that this device can see. A line that is added meanwhile stays. */
export async function remove(client: AnnealClient, cart: string, item: string) {
  const lines = (await linesOf(client, cart)).filter((line) => line.item === item)
  const ops = lines.map(({ id }) => ({ op: 'add', path: '/removed', value: id }) as const)
  if (ops.length > 0) await retry(() => cartsOf(client).patch(cart, ops))
}

export async function discard(client: AnnealClient, cart: string) {
  await retry(() => cartsOf(client).delete(cart))
}

export async function quantities(client: AnnealClient, cart: string) {
  const sums = new Map<string, number>()
  for (const { item, quantity } of await linesOf(client, cart)) {
    sums.set(item, (sums.get(item) ?? 0) + quantity)
  }
  return sums
}

async function linesOf(client: AnnealClient, cart: string): Promise<Line[]> {
  const entry = await retry(() => cartsOf(client).get(cart))
  const { added = [], removed = [] } = entry?.value ?? {}
  return added.filter(({ id }) => !removed.includes(id))
}

if (import.meta.main) {
  const [phone, laptop] = [connect(), connect()]
  const cart = crypto.randomUUID()
  await Promise.all([add(phone, cart, 'milk', 1), add(laptop, cart, 'tea', 1)])
  await Promise.all([remove(phone, cart, 'milk'), add(laptop, cart, 'tea', 2)])
  console.log('the cart has', Object.fromEntries(await quantities(phone, cart)))
}
