/** Gives a name to exactly one of the users who ask for it. */
import { type AnnealClient, connect, hasCode, retry } from './anneal.ts'

export async function setUp(client: AnnealClient): Promise<void> {
  await retry(() => client.setBucket('names', { type: 'consistent' }))
}

/** Returns whether the name now belongs to this user. */
export function claim(client: AnnealClient, name: string, userId: string): Promise<boolean> {
  return retry(async () => {
    try {
      await client.put('names', name, userId, { ifNoneMatch: '*' })
      return true
    } catch (error) {
      if (!hasCode(error, 'precondition_failed')) throw error
    }
    // The owner may be this user, if an outage has left the outcome of an earlier call unknown.
    const owner = await client.get('names', name)
    return owner.kind === 'value' && owner.text() === userId
  })
}

if (import.meta.main) {
  const client = connect()
  await setUp(client)
  const users = Array.from({ length: 20 }, (_, index) => `user-${index}`)
  const results = await Promise.all(users.map((user) => claim(client, 'ada', user)))
  console.log(`${results.filter(Boolean).length} of 20 users got the name`)
}
