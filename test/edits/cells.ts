/** Tries one way of changing a key in one type of bucket, and says what the key has kept. */

import { isDeepStrictEqual } from 'node:util'
import type { AnnealClient, BucketProperties } from '../../client/index.ts'
import { collectionForms } from '../../core/collection-json.ts'

export type BucketType = BucketProperties['type']
export const bucketTypes = ['siblings', 'lww', 'crdt', 'consistent'] as const

export type Cell =
  | 'keeps'
  | 'sets the expiry'
  | 'replaces'
  | 'replaces, but keeps the expiry'
  | 'replaces, but keeps the metadata'
  | 'deletes'
  | 'refused'
  | 'no such method'

/** The key that an attempt changes. Its bucket has a default time to live, and is also a database of Redis. */
export interface Target {
  readonly type: BucketType
  readonly bucket: string
  readonly key: string
  /** Notes that another client has changed the key, so that the attempt must keep the present state. */
  rebase(): Promise<void>
}

/** Resolves with `refused` only after a proper error of the interface. */
export type Attempt = (target: Target) => Promise<'done' | 'refused' | 'no such method'>

/** One row of the table. Each attempt is named after the methods that it stands for, with commas between them. */
export interface Row {
  readonly call: string
  readonly cells: readonly [siblings: Cell, lww: Cell, crdt: Cell, consistent: Cell]
  readonly seed?: keyof typeof seeds
  readonly attempts: Readonly<Record<string, Attempt>>
}

/** The rows of one interface, and the names of all its methods that could change a key. */
export interface Entrance {
  readonly name: string
  readonly rows: readonly Row[]
  methods(): Promise<readonly string[]>
  /** The methods that leave the existing keys as they are, or that remove a whole bucket. */
  readonly others: string
}

export const seededType = 'application/vnd.shop+json'
const address = '1 Main Street'
/** What a call sends if it names the whole value: with the untouched field, or without it. */
export const [editedJson, otherJson] = [JSON.stringify({ count: 2, address }), '{"count":2}']

/** Each value, its content type, and the part of it that no attempt touches. */
const seeds = {
  object: [JSON.stringify({ count: 1, address }), seededType, address],
  large: ['{"count":1,"id":1234567890123456789}', seededType, '1234567890123456789'],
  number: ['1', seededType, null],
  hash: [`[["count","3"],["address","${address}"]]`, collectionForms.hash.contentType, address],
  set: ['["count","other","third"]', collectionForms.set.contentType, null],
  zset: [`[["count",1],["kept",1],["last",3]]`, collectionForms.zset.contentType, 'kept']
} as const

const cellByKept: Readonly<Record<string, Cell>> = {
  'expiry type meta fields': 'keeps',
  'type meta fields': 'sets the expiry',
  '': 'replaces',
  expiry: 'replaces, but keeps the expiry',
  meta: 'replaces, but keeps the metadata'
}

let keys = 0

export function bucketOf(type: BucketType): string {
  return `redis-${bucketTypes.indexOf(type)}`
}

/** Makes an attempt on a key that expires and on one that does not. Returns the cell, or a description of what is wrong. */
export async function observe(
  client: AnnealClient,
  { seed = 'object' }: Row,
  attempt: Attempt,
  type: BucketType
): Promise<string> {
  const expiring = await observeKey(client, seed, attempt, type, 5000)
  if (typeof expiring === 'string' && expiring !== 'deletes') return expiring
  const lasting = await observeKey(client, seed, attempt, type, 0)
  if (typeof expiring === 'string' || typeof lasting === 'string')
    return expiring === lasting ? 'deletes' : `${expiring}, or without an expiry ${lasting}`
  const kept = expiring.filter((name) => lasting.includes(name)).join(' ')
  return cellByKept[kept] ?? `keeps only: ${kept}`
}

/** Returns the names of what the key has kept, unless the attempt has left it no new value. */
async function observeKey(
  client: AnnealClient,
  seed: keyof typeof seeds,
  attempt: Attempt,
  type: BucketType,
  ttlSeconds: number
): Promise<string | string[]> {
  const [bucket, key] = [bucketOf(type), `k${++keys}.`]
  const [value, contentType, untouched] = type === 'crdt' ? seeds.object : seeds[seed]
  if (type === 'crdt') await client.patch(bucket, key, documentOps, { ttlSeconds })
  else await client.put(bucket, key, value, { contentType, ttlSeconds, meta: { owner: 'Adá' } })
  // A batch has the expiry in milliseconds.
  const read = async () => (await client.batch([{ op: 'get', bucket, key }]))[0]
  let before = await read()
  const rebase = async () => {
    before = await read()
  }
  const outcome = await attempt({ type, bucket, key, rebase })
  const after = await read()
  if (after?.etag === before?.etag) return outcome === 'done' ? 'changes nothing' : outcome
  if (outcome !== 'done') return `${outcome}, but changes the key`
  if (after?.status === 404) return 'deletes'
  // A write that is concurrent with a later one is the latest sibling.
  const written = after?.siblings?.toSorted((a, b) => a.lastModified.localeCompare(b.lastModified))
  const now = written?.at(-1) ?? after
  const hasType = now?.contentType === before?.contentType
  const fields = untouched === null ? hasType : now?.text?.().includes(untouched)
  const kept = {
    expiry: now?.expires === before?.expires,
    // A document has neither a content type of its own nor metadata.
    type: type === 'crdt' ? fields : hasType,
    meta: type === 'crdt' ? fields : isDeepStrictEqual(now?.meta, before?.meta),
    fields
  }
  return Object.entries(kept).flatMap(([name, isKept]) => (isKept ? name : []))
}

export const countOps = [{ op: 'increment', path: '/count', by: 1 }] as const
const documentOps = [...countOps, { op: 'set', path: '/address', value: address }] as const

export const only = (cell: Cell): Row['cells'] => ['refused', 'refused', 'refused', cell]
export const onlyDocuments = (cell: Cell): Row['cells'] => ['refused', 'refused', cell, 'refused']
export const exceptDocuments = (cell: Cell): Row['cells'] => [cell, cell, 'refused', cell]
export const everywhere = (cell: Cell): Row['cells'] => [cell, cell, cell, cell]
