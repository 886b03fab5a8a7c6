import { hasCode } from '../../client/client-error.ts'
import { type BucketType, canHold } from '../../storage/rows/stored-bucket.ts'
import type { Invocation } from '../common/command.ts'
import { failedExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { notify } from '../common/terminal.ts'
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
  let reason = 'it was given that type'
  if (held === 'siblings') {
    try {
      await withRetries(() => client.setBucket(bucket, { type }))
      return type
    } catch (thrown) {
      if (!hasCode(thrown, 'bucket_not_empty', 'forbidden')) throw thrown
      reason = thrown.code === 'forbidden' ? 'only an admin token may change it' : 'it has keys'
    }
  }
  const problem = `the keys have the type ${type}, but bucket ${printable(bucket)} keeps the type ${held} because ${reason}`
  if (!canHold(held, type))
    throw failedExit(`${problem}; import into a bucket of that type with --into`)
  notify(terminal, problem)
  return held
}
