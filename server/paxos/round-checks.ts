/** The checks by which a round gives a command up while its outcome is still known. */
import { isLater } from '../../storage/versions/merge.ts'
import type { Version } from '../../storage/versions/version.ts'
import { isOfIncarnation } from '../../storage/versions/version-vector.ts'
import type { AppliedCommands } from './apply-commands.ts'
import type { Round } from './round-state.ts'
import { type Submission, unanswered } from './submission.ts'

/** Whether the term lasts, and a command still waits for its answer. */
export function mayGoOn({ term, commands }: Round): boolean {
  return term.lasts() && unanswered(commands).length > 0
}

/** After a recovery or the salvage of a sole replica, a row may be ahead of every promise. */
export function endTermIfOvertaken({ context, term }: Round, own: Version | null): void {
  if (own === null) return
  const ballot = own.acceptance?.ballot ?? 0
  if (ballot < term.ballot || isOfIncarnation(own.dot.actor, term.incarnation)) return
  context.ballots.raisePromise(term.partition, ballot)
  term.end()
}

/**
 * Whether the results of the commands have become void while the round was waiting. That happens if the proposer's row has
 * received a later version than the round has read, or if a change may no longer be proposed. For example, a command that was
 * declined meanwhile is sent again, and would then take effect twice.
 */
export function areResultsVoid(
  round: Round,
  read: Version | null,
  { results }: AppliedCommands,
  own: Version | null
): boolean {
  if (own !== null && (read === null || isLater(own, read))) return true
  const isFenced = round.context.cluster.generations.isFenced(round.key.bucket, 'newWrites')
  const mayPropose = (command: Submission) =>
    command.state === 'waiting' && isInTime(round, command) && !isFenced
  return results.some(({ command, hasWritten }) => hasWritten && !mayPropose(command))
}

/** Whether the command's deadline is ahead, and this node knows the cluster's time. */
export function isInTime({ context: { clock } }: Round, { deadlineMs }: Submission): boolean {
  return clock.monotonic() < deadlineMs && clock.isAgreed
}
