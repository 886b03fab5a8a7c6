import { type AnnealClient, AnnealClientError } from '../../client/index.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import { printable } from '../common/format.ts'
import { withRetries } from './retry.ts'

/**
 * Gives a bucket a type, unless it has keys or a type already. An import never drops a bucket.
 * Returns null if the bucket has that type now, and otherwise the type that it keeps, with the reason.
 */
export async function setTypeIfUnused(
  client: AnnealClient,
  bucket: string,
  type: BucketType
): Promise<{ held: BucketType; problem: string } | null> {
  const { type: held } = await withRetries(() => client.bucket(bucket))
  if (held === type) return null
  const keeps = (reason: string) => ({
    held,
    problem: `bucket ${printable(bucket)} keeps the type ${held} because ${reason}`
  })
  if (held !== 'siblings') return keeps('it was given that type')
  try {
    await withRetries(() => client.setBucket(bucket, { type }))
    return null
  } catch (thrown) {
    const code = thrown instanceof AnnealClientError ? thrown.code : null
    if (code !== 'bucket_not_empty' && code !== 'forbidden') throw thrown
    return keeps(code === 'forbidden' ? 'only an admin token may change it' : 'it has keys')
  }
}
