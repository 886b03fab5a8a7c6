import { AnnealError } from '../../../core/errors.ts'
import { bucketDropped, bucketNameOf } from '../../../storage/rows/stored-bucket.ts'
import { decodeDetails } from '../../peers/codec/failure-details.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { failureReasonOf } from '../peer-outcome.ts'
import { shortfall } from '../quorum.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import type { ReplicatedWrite } from './object-sender.ts'
import type { ReplicationAttempt } from './replication-attempt.ts'
import { unknownOutcome } from './write-errors.ts'

/** Explains to the client why a write that was staged has not reached its quorum. */
export function missedWriteQuorum(
  context: CoordinatorContext,
  { key, kind, timeoutMs }: ReplicatedWrite,
  { tally, failures }: ReplicationAttempt,
  decision: 'failed' | 'timeout' | 'dropped'
): AnnealError {
  if (decision === 'dropped') return bucketDropped(bucketNameOf(key.bucket))
  const { replicas, quorum, mayCount: counts } = tally
  const numbers = shortfall(quorum, tally.counts)
  if (decision === 'timeout') {
    const message = `only ${numbers.answered} of the ${numbers.needed} replicas that the write needs confirmed it within ${timeoutMs} ms: ${unknownOutcome}`
    return new AnnealError('timeout', message, numbers)
  }
  const busy = replicas.filter((id) => failureReasonOf(failures.get(id)) === 'overloaded')
  if (busy.length > 0) {
    const message = `the write needs ${numbers.needed} replicas (overloaded: ${busy.join(', ')}): ${unknownOutcome}`
    return new AnnealError('overloaded', message, numbers)
  }
  const diskRefusalOf = (id: string) => {
    const failure = failures.get(id)
    const isFull = failure?.kind === 'failure' && failure.code === 'disk_full'
    return isFull ? decodeDetails(failure.details) : undefined
  }
  return writeUnavailable(context, { kind, replicas, quorum, counts, numbers, diskRefusalOf })
}
