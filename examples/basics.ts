/** Reading and writing, a range, a merge of your own, and a lock. */
import { connect } from './anneal.ts'

const client = connect()

const users = client.consistentBucket<{ name: string; visits: number }>('users')
await users.put('ada', { name: 'Ada', visits: 0 }, { ttlSeconds: 3600 })
await users.update('ada', (user) => ({ name: 'Ada', visits: (user?.visits ?? 0) + 1 }))
const entry = await users.get('ada')
console.log(entry?.value.name)

const orders = client.consistentBucket<{ total: number }>('paid-orders')
await orders.put('ada/2030-01-31/order-7', { total: 12 })
for await (const { key, value } of orders.list({ prefix: 'ada/', reverse: true, limit: 10 }))
  console.log(key, value.total)

// A union is a correct merge only if nothing is ever removed. A sum never is, because a value may come twice.
const tags = client.siblingsBucket<string[]>('tags', {
  resolve: (values) => [...new Set(values.flat())].sort()
})
await Promise.all([tags.put('tea', ['green']), tags.put('tea', ['hot'])])
console.log((await tags.get('tea'))?.value)

const locks = client.consistentBucket('locks')
await using lock = await locks.lock('invoices', { ttlSeconds: 30, waitSeconds: 10 })
console.log(`writing the invoices with the fencing token ${lock.token}`)
