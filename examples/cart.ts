/**
 * A cart that several devices change at once. No change is lost, and each takes effect once.
 * Do not wrap `update` in `retry`, which could add a line twice.
 */
import { type AnnealClient, connect } from './anneal.ts'

type Line = { readonly item: string; readonly quantity: number }
const cartsOf = (client: AnnealClient) => client.consistentBucket<Line[]>('carts')

export const add = (client: AnnealClient, cart: string, line: Line) =>
  cartsOf(client).update(cart, (lines = []) => [...lines, line])
export const remove = (client: AnnealClient, cart: string, item: string) =>
  cartsOf(client).update(cart, (lines = []) => lines.filter((line) => line.item !== item))

if (import.meta.main) {
  const [phone, laptop] = [connect(), connect()]
  const cart = crypto.randomUUID()
  await add(phone, cart, { item: 'milk', quantity: 1 })
  await Promise.all([remove(phone, cart, 'milk'), add(laptop, cart, { item: 'tea', quantity: 2 })])
  console.log('the cart has', (await cartsOf(phone).get(cart))?.value)
}
