/** Accounts that are found by their id and by their email address. No address ever has two accounts. */
import { type AnnealClient, connect, hasCode, retry } from './anneal.ts'

export interface Account {
  /** Choose it before the first attempt, and never use it for another account. */
  readonly id: string
  readonly email: string
  readonly name: string
}

export async function setUp(client: AnnealClient): Promise<void> {
  await retry(() => client.setBucket('emails', { type: 'consistent' }))
  await retry(() => client.setBucket('accounts', { type: 'consistent' }))
}

/** Creates an account. Returns false, and stores nothing of it, if the address belongs to another one. */
export async function signUp(client: AnnealClient, account: Account): Promise<boolean> {
  await retry(() => create(client, 'emails', account.email.toLowerCase(), account))
  return (await findByEmail(client, account.email))?.id === account.id
}

export function findByEmail(client: AnnealClient, email: string): Promise<Account | null> {
  return retry(async () => {
    const claim = await read(client, 'emails', email.toLowerCase())
    if (claim === null) return null
    const account = await read(client, 'accounts', claim.id)
    if (account !== null) return account
    // The sign-up has stopped after its first write, or is still under way.
    await create(client, 'accounts', claim.id, claim)
    return read(client, 'accounts', claim.id)
  })
}

/** Stores an account under a key, unless the key has a value. */
async function create(client: AnnealClient, bucket: string, key: string, account: Account) {
  try {
    await client.put(bucket, key, JSON.stringify(account), { ifNoneMatch: '*' })
  } catch (error) {
    if (!hasCode(error, 'precondition_failed')) throw error
  }
}

async function read(client: AnnealClient, bucket: string, key: string): Promise<Account | null> {
  const found = await client.get(bucket, key)
  return found.kind === 'value' ? found.json<Account>() : null
}

if (import.meta.main) {
  const client = connect()
  await setUp(client)
  const email = `${crypto.randomUUID()}@example.com`
  const attempt = () => signUp(client, { id: crypto.randomUUID(), email, name: 'Ada' })
  const results = await Promise.all(Array.from({ length: 20 }, attempt))
  console.log(`${results.filter(Boolean).length} of 20 sign-ups got the address`)
  console.log(`it belongs to ${(await findByEmail(client, email))?.name}`)
}
