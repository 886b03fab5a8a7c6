/** Shows what the compiler accepts and refuses in an application. Nothing here runs: `npm run typecheck` checks it. */
import {
  type AnnealClient,
  type AnnealClientError,
  deleteKey,
  type StandardSchema,
  unchanged
} from '../../client/index.ts'

export const known: AnnealClientError['code'][] = ['conflict', 'unreachable', 'invalid_value']
// @ts-expect-error: the code is misspelt.
export const misspelt: AnnealClientError['code'] = 'confilct'

export async function updates(client: AnnealClient): Promise<number[]> {
  const numbers = client.consistentBucket<number>('numbers')
  await numbers.update('k', async (n) => (n === 1 ? deleteKey : unchanged))
  await client
    .consistentBucket<{ state: 'on' | 'off' }>('states')
    .update('k', (old) => (old ? unchanged : { state: 'on' }))
  // @ts-expect-error: a function that forgets to return does not delete the key.
  await numbers.update('k', () => {})
  return [
    await numbers.update('k', (n = 0) => n + 1),
    // @ts-expect-error: the key may have no value afterwards.
    await numbers.update('k', (n = 0) => (n > 1 ? n - 1 : deleteKey))
  ]
}

interface Profile {
  readonly likes?: readonly string[]
  name: string | null
  visits: number
  stock: Record<string, number>
  'a/b': { deep: boolean }
  extra: unknown
  parent?: Profile
}

export async function patches(client: AnnealClient, item: string): Promise<void> {
  const profiles = client.crdtBucket<Profile>('profiles')
  await profiles.patch('k', [
    { op: 'add', path: '/likes', value: 'tea' },
    { op: 'set', path: '/name', value: null },
    { op: 'increment', path: `/stock/${item}`, by: 2 },
    { op: 'set', path: '/a~1b/deep', value: true },
    { op: 'add', path: '/extra/any', value: 1 },
    { op: 'delete', path: '/parent/parent/visits' }
  ])
  await profiles.patch('k', [
    // @ts-expect-error: the path is misspelt.
    { op: 'add', path: '/lieks', value: 'tea' },
    // @ts-expect-error: the set has strings.
    { op: 'add', path: '/likes', value: 1 },
    // @ts-expect-error: the field is no number.
    { op: 'increment', path: '/name' },
    // @ts-expect-error: the field is a number.
    { op: 'set', path: '/visits', value: 'many' },
    // @ts-expect-error: the inner path is misspelt.
    { op: 'delete', path: '/parent/nmae' }
  ])
  await client.crdtBucket('untyped').patch('k', [{ op: 'increment', path: item }])
}

export async function patchWithResult(client: AnnealClient): Promise<number | undefined> {
  const profiles = client.crdtBucket<Profile>('profiles', { r: 'available', w: 'available' })
  const { document, minority } = await profiles.patch('k', [])
  // @ts-expect-error: a consistent bucket always needs a majority.
  client.consistentBucket('numbers', { w: 'available' })
  return minority ? undefined : document?.visits
}

export function handles<T>(
  client: AnnealClient,
  name: string,
  schema: StandardSchema<{ at: Date }>
) {
  // @ts-expect-error: a Date would come back as a string.
  client.consistentBucket<{ at?: Date }>(name)
  // @ts-expect-error: bytes would come back as an object.
  client.lwwBucket<Uint8Array[]>(name, { ttlSeconds: 1 })
  // @ts-expect-error: a Set would come back empty.
  client.siblingsBucket<Set<string>>(name, { resolve: () => new Set() })
  // @ts-expect-error: JSON has no bigint.
  client.crdtBucket<Record<string, bigint | null>>(name)
  client.consistentBucket<{ id: string & { brand: 'id' }; pair: [number, string?] }>(
    name,
    undefined
  )
  // biome-ignore lint/suspicious/noExplicitAny: applications use it for JSON.
  client.consistentBucket<{ id: string; data: any; rest: Record<string, any> }>(name)
  return [
    client.consistentBucket(name, { schema }).put('k', { at: new Date() }),
    client.consistentBucket<T>(name, { ttlSeconds: 1 })
  ]
}

export function mixed(client: AnnealClient): Promise<number | undefined> {
  return client.consistentBucket<Profile | string>('mixed').transaction(async (tx) => {
    // @ts-expect-error: the bucket has no numbers.
    await tx.get<number>('k')
    return (await tx.get<Profile>('k'))?.value.visits
  })
}
