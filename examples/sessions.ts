/**
 * Sessions whose logout holds on every node at once. They need a majority, so they fail on the small side of a partition.
 * The sessions of `shop.ts` go on working there.
 */
import { type AnnealClient, connect, retry } from './anneal.ts'

export interface Session {
  readonly user: string
  readonly theme?: string
}

const sessionsOf = (client: AnnealClient) =>
  client.consistentBucket<Session>('sessions', { ttlSeconds: 1800 })

export function logIn(client: AnnealClient, user: string): Promise<string> {
  return retry(async () => {
    // Each attempt has its own id, so a failed put that arrives late cannot undo a logout.
    const id = crypto.randomUUID()
    await sessionsOf(client).put(id, { user })
    return id
  })
}

/** Extends a session and returns it. Returns null if it has ended. */
export function refresh(client: AnnealClient, id: string): Promise<Session | null> {
  return retry(async () => {
    const sessions = sessionsOf(client)
    if (!(await sessions.touch(id))) return null
    return (await sessions.get(id))?.value ?? null
  })
}

export async function logOut(client: AnnealClient, id: string): Promise<void> {
  await retry(() => sessionsOf(client).delete(id))
}

/** Changes a session. Throws if it has ended. */
export async function setTheme(client: AnnealClient, id: string, theme: string): Promise<void> {
  await retry(() =>
    sessionsOf(client).update(id, (session) => {
      if (session === undefined) throw new Error('the session has ended')
      return { ...session, theme }
    })
  )
}

if (import.meta.main) {
  const client = connect()
  const id = await logIn(client, 'ada')
  await setTheme(client, id, 'dark')
  console.log('after the login:', await refresh(client, id))
  await Promise.all([refresh(client, id), logOut(client, id), refresh(client, id)])
  console.log('after a logout that raced with two refreshes:', await refresh(client, id))
}
