/** Gives a name to exactly one of the users who ask for it. */
import { type AnnealClient, connect, retry } from './anneal.ts'

const namesOf = (client: AnnealClient) => client.consistentBucket<string>('names')

/** Returns whether the name now belongs to this user. */
export function claim(client: AnnealClient, name: string, userId: string): Promise<boolean> {
  return retry(async () => {
    const names = namesOf(client)
    if (await names.create(name, userId)) return true
    // The owner may be this user, if an outage has left the outcome of an earlier call unknown.
    return (await names.get(name))?.value === userId
  })
}

if (import.meta.main) {
  const client = connect()
  const users = Array.from({ length: 20 }, (_, index) => `user-${index}`)
  const results = await Promise.all(users.map((user) => claim(client, 'ada', user)))
  console.log(`${results.filter(Boolean).length} of 20 users got the name`)
}
