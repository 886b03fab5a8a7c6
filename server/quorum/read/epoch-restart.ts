import { AnnealError } from '../../../core/errors.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { mergeMetadataWith } from '../peer-outcome.ts'
import type { KeyRead } from './key-read.ts'
import type { ReadAttempt, ReadDeadline } from './read-attempt.ts'

/** Ends an attempt to read, because answers from two ring epochs do not form a quorum. */
export class EpochMismatch extends Error {
  readonly node: string

  constructor(node: string) {
    super(`node ${node} answered in another ring epoch`)
    this.node = node
  }
}

/** Runs a read. After an `EpochMismatch`, it merges cluster metadata with that node and reads again on the newer ring. */
export async function restartOnEpochMismatch<T>(
  context: CoordinatorContext,
  read: KeyRead,
  deadline: ReadDeadline,
  run: (attempt: ReadAttempt) => Promise<T>
): Promise<T> {
  const { cluster } = context
  for (let restarts = 0; ; restarts++) {
    const { ring } = cluster
    try {
      return await run({ read, deadline, isLast: restarts === epochRetriesMax })
    } catch (thrown) {
      if (!(thrown instanceof EpochMismatch)) throw AnnealError.from(thrown)
      if (cluster.ring === ring) await mergeMetadataWith(context, thrown.node, deadline.leftMs)
    }
  }
}
