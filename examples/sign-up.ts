/** Accounts that are found by their id and by their email address. No address ever has two accounts. */
import { type AnnealClient, connect } from './anneal.ts'

export interface Account {
  readonly id: string
  readonly email: string
  readonly name: string
}

const accountsOf = (client: AnnealClient) => client.consistentBucket<Account>('accounts')
const idKey = (id: string) => `id/${id}`
const emailKey = (email: string) => `email/${email.toLowerCase()}`

/** Creates an account. Returns false if its id or its address is taken. */
export async function signUp(client: AnnealClient, account: Account): Promise<boolean> {
  const write = accountsOf(client).atomic()
  for (const key of [idKey(account.id), emailKey(account.email)])
    write.check({ key, etag: null }).put(key, account)
  return (await write.commit()).ok
}

export async function findByEmail(client: AnnealClient, email: string): Promise<Account | null> {
  return (await accountsOf(client).get(emailKey(email)))?.value ?? null
}

/** Gives an account another address, and frees the old one. Returns false if the new one is taken. */
export function changeEmail(client: AnnealClient, id: string, email: string): Promise<boolean> {
  return accountsOf(client).transaction(async (tx) => {
    const [account, owner] = await tx.getMany([idKey(id), emailKey(email)])
    if (!account) throw new Error('there is no such account')
    if (owner && owner.value.id !== id) return false
    tx.delete(emailKey(account.value.email))
    for (const key of [idKey(id), emailKey(email)]) tx.put(key, { ...account.value, email })
    return true
  })
}

export function deleteAccount(client: AnnealClient, id: string): Promise<void> {
  return accountsOf(client).transaction(async (tx) => {
    const account = await tx.get(idKey(id))
    if (account) tx.delete(emailKey(account.value.email))
    tx.delete(idKey(id))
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
