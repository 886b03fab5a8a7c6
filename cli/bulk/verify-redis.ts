import type { AnnealClient, BatchResult } from '../../client/index.ts'
import { equalBytes, latin1Bytes } from '../../core/bytes.ts'
import { keyBytes } from '../../core/key-text.ts'
import { mebi } from '../../core/limits.ts'
import { keyOfStored } from '../../server/redis/databases.ts'
import type { LineSibling } from './line-format.ts'
import type { RedisShards } from './redis-shards.ts'
import { getWithRetries, pagesOfKeys } from './retry.ts'

/** A key of the source, under its name in the bucket. */
export interface CarriedKey {
  readonly key: string
  readonly sibling: LineSibling
}

interface Comparison {
  readonly client: AnnealClient
  readonly bucket: string
  readonly onDifference: (key: string, difference: string) => void
}

const batchKeysMax = 25
const batchBytesMax = mebi / 2
/** An expiry is computed from a time to live, once for the copy and once for the comparison. */
const expiryToleranceMs = 2000

/** Compares the keys of a source with those of a bucket, and resolves with their number. */
export async function compareKeys(
  keys: AsyncIterable<CarriedKey>,
  comparison: Comparison
): Promise<number> {
  let [compared, bytes] = [0, 0]
  let batch: CarriedKey[] = []
  for await (const carried of keys) {
    compared++
    batch.push(carried)
    bytes += carried.sibling.value.length
    if (batch.length < batchKeysMax && bytes < batchBytesMax) continue
    await compareBatch(batch, comparison)
    batch = []
    bytes = 0
  }
  await compareBatch(batch, comparison)
  return compared
}

/** Reports the keys of a bucket that the source lacks, such as those which were deleted there after they were copied. */
export async function findSurplusKeys(
  source: Pick<RedisShards, 'has'>,
  { client, bucket, onDifference }: Comparison
): Promise<void> {
  const check = async (key: string) => {
    if (await source.has(latin1Bytes(keyOfStored(keyBytes(key))))) return
    const [result] = await getWithRetries(client, bucket, [key])
    if (result?.status !== 404 && !isAboutToExpire(result?.expires))
      onDifference(key, 'only in Anneal')
  }
  for await (const { keys } of pagesOfKeys(client, bucket, {})) await Promise.all(keys.map(check))
}

async function compareBatch(
  batch: readonly CarriedKey[],
  { client, bucket, onDifference }: Comparison
) {
  const results = await getWithRetries(
    client,
    bucket,
    batch.map(({ key }) => key)
  )
  for (const [i, { key, sibling }] of batch.entries()) {
    const difference = differenceOf(sibling, results[i])
    if (difference !== null) onDifference(key, difference)
  }
}

function differenceOf(source: LineSibling, copy: BatchResult | undefined): string | null {
  if (copy?.status === 300) return 'siblings'
  if (copy?.value === undefined) return isAboutToExpire(source.expires) ? null : 'missing'
  if (copy.contentType !== source.contentType) return 'another type'
  const isCollection = source.contentType !== 'application/octet-stream'
  if (
    !equalBytes(copy.value, source.value) &&
    !(isCollection && haveSameItems(copy.value, source.value))
  )
    return 'another value'
  const [ours, theirs] = [expiryMsOf(copy.expires), expiryMsOf(source.expires)]
  return ours === theirs || Math.abs(ours - theirs) <= expiryToleranceMs ? null : 'another expiry'
}

/** Compares two encoded collections. Redis may return the members of a hash or a set in another order each time. */
function haveSameItems(a: Uint8Array, b: Uint8Array): boolean {
  const sorted = (bytes: Uint8Array) => {
    const items: unknown[] = JSON.parse(Buffer.from(bytes).toString())
    return items
      .map((item) => JSON.stringify(item))
      .sort()
      .join()
  }
  try {
    return sorted(a) === sorted(b)
  } catch {
    // A client of the HTTP API can store any bytes under the content type of a collection.
    return false
  }
}

function expiryMsOf(expires: string | null | undefined): number {
  return expires ? Date.parse(expires) : Infinity
}

function isAboutToExpire(expires: string | null | undefined): boolean {
  return expiryMsOf(expires) <= Date.now() + expiryToleranceMs
}
