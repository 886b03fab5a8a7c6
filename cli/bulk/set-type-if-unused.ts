import type { AnnealClient } from '../../client/index.ts'
import { type BucketType, canHold } from '../../storage/rows/stored-bucket.ts'
import type { Invocation } from '../common/command.ts'
import { failedExit, hasCode } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { withRetries } from './retry.ts'

/**
 * Gives a bucket the type of the imported keys, unless it has keys or a type already, and returns the type that it has now.
 * An import never drops a bucket. Errors: CliExit if the bucket keeps a type that cannot hold the keys.
 */
export async function setTypeIfUnused(
  { client, terminal }: Invocation,
  bucket: string,
  type: BucketType
): Promise<BucketType> {
  const { type: held } = await withRetries(() => client.bucket(bucket))
  if (held === type) return type
  const reason =
    held === 'siblings' ? await trySetType(client, bucket, type) : 'it was given that type'
  if (reason === null) return type
  const problem = `the keys have the type ${type}, but bucket ${printable(bucket)} keeps the type ${held} because ${reason}`
  if (!canHold(held, type))
    throw failedExit(`${problem}; import into a bucket of that type with --into`)
  terminal.err(`anneal: ${problem}\n`)
  return held
}

/** Returns why the type was not set, or null. */
async function trySetType(client: AnnealClient, bucket: string, type: BucketType) {
  try {
    await withRetries(() => client.setBucket(bucket, { type }))
    return null
  } catch (thrown) {
    if (hasCode(thrown, 'bucket_not_empty')) return 'it has keys'
    if (hasCode(thrown, 'forbidden')) return 'only an admin token may change it'
    throw thrown
  }
}
