import type { AnnealClient } from '../../client/index.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import { hasCode } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { withRetries } from './retry.ts'

/** Either the bucket has the wanted type now, or it keeps the type `held`, and `problem` says why. */
type TypeOutcome =
  | { readonly kind: 'set' }
  | { readonly kind: 'kept'; readonly held: BucketType; readonly problem: string }

/** Gives a bucket a type, unless it has keys or a type already. An import never drops a bucket. */
export async function setTypeIfUnused(
  client: AnnealClient,
  bucket: string,
  type: BucketType
): Promise<TypeOutcome> {
  const { type: held } = await withRetries(() => client.bucket(bucket))
  if (held === type) return { kind: 'set' }
  const keeps = (reason: string): TypeOutcome => ({
    kind: 'kept',
    held,
    problem: `bucket ${printable(bucket)} keeps the type ${held} because ${reason}`
  })
  if (held !== 'siblings') return keeps('it was given that type')
  try {
    await withRetries(() => client.setBucket(bucket, { type }))
    return { kind: 'set' }
  } catch (thrown) {
    if (hasCode(thrown, 'bucket_not_empty')) return keeps('it has keys')
    if (hasCode(thrown, 'forbidden')) return keeps('only an admin token may change it')
    throw thrown
  }
}
