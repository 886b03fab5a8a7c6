/** Accounts that are found by their id and by their email address. No address ever has two accounts. */
import { type AnnealClient, connect, retry } from './anneal.ts'

export interface Account {
  /** Choose it before the first attempt, and never use it for another account. */
  readonly id: string
  readonly email: string
  readonly name: string
}

const emailsOf = (client: AnnealClient) => client.consistentBucket<Account>('emails')
const accountsOf = (client: AnnealClient) => client.consistentBucket<Account>('accounts')

/** Creates an account. Returns false, and stores nothing of it, if the address belongs to another one. */
export async function signUp(client: AnnealClient, account: Account): Promise<boolean> {
  await retry(() => emailsOf(client).create(account.email.toLowerCase(), account))
  return (await findByEmail(client, account.email))?.id === account.id
}

export function findByEmail(client: AnnealClient, email: string): Promise<Account | null> {
  return retry(async () => {
    const claim = (await emailsOf(client).get(email.toLowerCase()))?.value
    if (claim === undefined) return null
    const accounts = accountsOf(client)
    const account = await accounts.get(claim.id)
    if (account !== null) return account.value
    // The sign-up has stopped after its first write, or is still under way.
    await accounts.create(claim.id, claim)
    return (await accounts.get(claim.id))?.value ?? null
  })
}

if (import.meta.main) {
  const client = connect()
  const email = `${crypto.randomUUID()}@example.com`
  const attempt = () => signUp(client, { id: crypto.randomUUID(), email, name: 'Ada' })
  const results = await Promise.all(Array.from({ length: 20 }, attempt))
  console.log(`${results.filter(Boolean).length} of 20 sign-ups got the address`)
  console.log(`it belongs to ${(await findByEmail(client, email))?.name}`)
}
