/** Gives a name to exactly one of the users who ask for it. */
import { type AnnealClient, connect } from './anneal.ts'

const namesOf = (client: AnnealClient) => client.consistentBucket<string>('names')

/** Returns whether the name now belongs to this user. */
export function claim(client: AnnealClient, name: string, userId: string): Promise<boolean> {
  return namesOf(client).transaction(async (tx) => {
    const owner = await tx.get(name)
    if (owner === null) tx.put(name, userId)
    return owner === null || owner.value === userId
  })
}

/** Frees a name, if it belongs to this user. */
export function release(client: AnnealClient, name: string, userId: string): Promise<void> {
  return namesOf(client).transaction(async (tx) => {
    if ((await tx.get(name))?.value === userId) tx.delete(name)
  })
}

if (import.meta.main) {
  const client = connect()
  const users = Array.from({ length: 20 }, (_, index) => `user-${index}`)
  const results = await Promise.all(users.map((user) => claim(client, 'ada', user)))
  console.log(`${results.filter(Boolean).length} of 20 users got the name`)
}
