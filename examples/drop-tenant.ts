/** Keeps each tenant in a bucket of its own, and deletes all its data with one call. */
import { type AnnealClient, connect, hasCode, retry } from './anneal.ts'

export async function setUp(client: AnnealClient): Promise<void> {
  await retry(() => client.setBucket('tenants', { type: 'consistent' }))
}

/** Returns the id of a new tenant. No id is used twice, so a late drop cannot hit another tenant. */
export function createTenant(client: AnnealClient): Promise<string> {
  return retry(async () => {
    const id = crypto.randomUUID()
    await client.setBucket(`tenant-${id}`, { type: 'consistent' })
    await client.put('tenants', id, 'open')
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
    await retry(() => client.update(`tenant-${id}`, key, ifOpen))
  } catch (error) {
    // The bucket loses its type if it is dropped between the read and the write.
    throw hasCode(error, 'wrong_type') ? closed : error
  }
}

export async function dropTenant(client: AnnealClient, id: string): Promise<void> {
  await retry(() => client.put('tenants', id, 'closed'))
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
  const read = await client.get('tenants', id)
  return read.kind === 'value' ? read.text() : null
}

if (import.meta.main) {
  const client = connect()
  await setUp(client)
  const id = await createTenant(client)
  const count = async () => (await client.list(`tenant-${id}`)).keys.length
  await Promise.all(Array.from({ length: 50 }, (_, n) => save(client, id, `note-${n}`, 'text')))
  console.log(`the tenant has ${await count()} keys`)
  await dropTenant(client, id)
  await sweep(client)
  console.log(`after the drop it has ${await count()}`)
}
