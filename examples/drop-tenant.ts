/**
 * Keeps each tenant in a bucket of its own, and deletes all its data with one call. A write after the drop creates the
 * bucket again, so `dropTenant` closes the tenant first. The token needs the role `admin` for the buckets `tenant*`.
 * At most 16,384 buckets can have a type, and at most 250,000 names can ever be dropped, which limits the tenants.
 */
import { type AnnealClient, connect, hasCode, retry } from './anneal.ts'

const tenantsOf = (client: AnnealClient) => client.consistentBucket<'open' | 'closed'>('tenants')
const dataOf = (client: AnnealClient, id: string) => client.consistentBucket<string>(`tenant-${id}`)

/** Returns the id of a new tenant. No id is used twice, so a late drop cannot hit another tenant. */
export function createTenant(client: AnnealClient): Promise<string> {
  return retry(async () => {
    const id = crypto.randomUUID()
    await dataOf(client, id).ready()
    await tenantsOf(client).put(id, 'open')
    return id
  })
}

/** Stores a value of a tenant. Throws if the tenant is closed. */
export async function save(client: AnnealClient, id: string, key: string, value: string) {
  const closed = new Error('the tenant is closed')
  const ifOpen = async () => {
    if ((await stateOf(client, id)) !== 'open') throw closed
    return value
  }
  try {
    // Unlike a plain put, a failed update that arrives late cannot overwrite a newer value.
    await retry(() => dataOf(client, id).update(key, ifOpen))
  } catch (error) {
    // The bucket loses its type if it is dropped meanwhile, and a late write may then give it a key.
    throw hasCode(error, 'wrong_type') || hasCode(error, 'bucket_not_empty') ? closed : error
  }
}

export async function dropTenant(client: AnnealClient, id: string): Promise<void> {
  await retry(() => tenantsOf(client).put(id, 'closed'))
  await retry(() => client.dropBucket(`tenant-${id}`))
}

/** Drops what is left of closed tenants, after a crash or a write that was under way. Run it daily. */
export async function sweep(client: AnnealClient): Promise<void> {
  for (const { bucket } of await retry(() => client.buckets())) {
    const id = /^tenant-(.+)$/.exec(bucket)?.[1]
    if (id === undefined || (await retry(() => stateOf(client, id))) !== 'closed') continue
    await retry(() => client.dropBucket(bucket))
  }
}

async function stateOf(client: AnnealClient, id: string): Promise<string | null> {
  return (await tenantsOf(client).get(id))?.value ?? null
}

if (import.meta.main) {
  const client = connect()
  const id = await createTenant(client)
  const count = async () => (await client.list(`tenant-${id}`)).keys.length
  await Promise.all(Array.from({ length: 50 }, (_, n) => save(client, id, `note-${n}`, 'text')))
  console.log(`the tenant has ${await count()} keys`)
  await dropTenant(client, id)
  await sweep(client)
  console.log(`after the drop it has ${await count()}`)
}
