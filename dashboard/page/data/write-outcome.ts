import { AnnealClientError, hasCode } from '../../../client/client-error.ts'
import { failureText } from './failure-text.ts'
import type { Acknowledgement } from './key-requests.ts'

export type WriteOutcome =
  | ({ readonly kind: 'acknowledged' } & Acknowledgement)
  /** `lost`: the node's response has not arrived. `unconfirmed`: the node itself does not know the outcome. */
  | { readonly kind: 'lost' | 'unconfirmed'; readonly reason: string }

/** Waits for a write. Rejects only if the write has failed, and not if it may have taken effect. */
export async function outcomeOf(write: Promise<Acknowledgement>): Promise<WriteOutcome> {
  try {
    return { kind: 'acknowledged', isMinority: (await write).isMinority }
  } catch (thrown) {
    if (!(thrown instanceof AnnealClientError && thrown.mayBeApplied)) throw thrown
    const reason = failureText(thrown)
    return hasCode(thrown, 'unreachable', 'unexplained', 'unexpected_answer')
      ? { kind: 'lost', reason: 'No response has arrived from the node.' }
      : { kind: 'unconfirmed', reason }
  }
}

/** What a message says if the read after a write has failed. */
export const unreadClause = 'the key could not be read again to check the result'

/** Adds a warning to the message of a write if the write, or the read after it, had no majority. */
export function withMinorityWarning(
  message: string,
  ...answers: readonly (Acknowledgement | null)[]
): string {
  return answers.some((answer) => answer?.isMinority)
    ? `${message} No majority of the replicas has confirmed this.`
    : message
}
