/** A limit on the requests of a user that holds across all instances of an application. */
import { type AnnealClient, connect, retry } from './anneal.ts'

const limitsOf = (client: AnnealClient) => client.consistentBucket<number>('limits')

/** Allows at most `limit` requests in a window, which starts with the user's first request. */
export async function allow(
  client: AnnealClient,
  user: string,
  limit: number,
  windowSeconds: number
): Promise<boolean> {
  // A retry after an outage may be counted twice, so the limiter may reject too early but never too late.
  const count = await retry(() => limitsOf(client).increment(user, { ttlSeconds: windowSeconds }))
  return count <= limit
}

if (import.meta.main) {
  const client = connect()
  const user = crypto.randomUUID()
  const results = await Promise.all(Array.from({ length: 30 }, () => allow(client, user, 10, 60)))
  console.log(`${results.filter(Boolean).length} of 30 requests were allowed`)
}
