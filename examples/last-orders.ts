/** Lists the latest orders of a user, at a cost that does not depend on the size of the bucket. */
import { type AnnealClient, connect, retry } from './anneal.ts'

export interface Order {
  readonly id: string
  /** The result of `toISOString()`, which is in UTC and has a fixed width. */
  readonly placedAt: string
  readonly item: string
}

const ordersOf = (client: AnnealClient) => client.lwwBucket<Order>('orders')

// The encoding keeps the orders of the user `ada/b` out of the prefix of the user `ada`.
const prefixOf = (user: string) => `${encodeURIComponent(user)}/`
const keyOf = (user: string, order: Order) => `${prefixOf(user)}${order.placedAt}/${order.id}`

export async function place(client: AnnealClient, user: string, order: Order): Promise<void> {
  // Every attempt writes the same value to the same key, so the order is stored once.
  await retry(() => ordersOf(client).put(keyOf(user, order), order))
}

/** Returns the latest orders, the newest first. For the next page, pass the last one as `before`. */
export function lastOrders(client: AnnealClient, user: string, limit: number, before?: Order) {
  return retry(async () => {
    const orders: Order[] = []
    const range = {
      prefix: prefixOf(user),
      end: before && keyOf(user, before),
      reverse: true,
      limit
    }
    for await (const { value } of ordersOf(client).list(range)) orders.push(value)
    return orders
  })
}

if (import.meta.main) {
  const client = connect()
  for (const [day, item] of ['milk', 'tea', 'bread', 'jam'].entries()) {
    const placedAt = new Date(Date.UTC(2030, 0, day + 1)).toISOString()
    await place(client, 'ada', { id: `order-${day}`, placedAt, item })
  }
  const items = (await lastOrders(client, 'ada', 3)).map(({ item }) => item)
  console.log('the last three orders:', items.join(', '))
}
