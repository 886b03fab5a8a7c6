import type { Row } from '../../storage/rows/row-codec.ts'
import { valueBytesOf } from '../../storage/versions/object-codec.ts'
import type { Version } from '../../storage/versions/version.ts'
import { isOfIncarnation } from '../../storage/versions/version-vector.ts'
import { readAccepted } from './acceptor.ts'
import { lacksRoom, withholdFrom } from './reserved-read.ts'
import type { Round } from './round-state.ts'
import { unanswered } from './submission.ts'

/**
 * Calls `use` with the proposer's own version of the key. The row does not change before the first `await` in `use`. Resolves
 * with null, without the call, if the term has ended or no command is waiting.
 */
export async function withOwnVersion<T>(
  round: Round,
  use: (own: Version | null) => T | Promise<T>
): Promise<T | null> {
  const { context, term, key, commands } = round
  const { selfId, store } = context
  // A large value stays on the disk if no command has room for it.
  const values = ({ versions }: Row) =>
    unanswered(commands).every((one) => lacksRoom(one, valueBytesOf(versions))) ? [] : versions
  const load = (row: Row) => {
    withholdFrom(commands, valueBytesOf(row.versions), selfId)
    return store.withValues(key, values(row))[0]
  }
  return await store.withRows(key, { row: true, values }, () => {
    const own = readAccepted(store, key, load) ?? null
    if (unanswered(commands).length === 0) return null
    if (own !== null) endTermIfOvertaken(round, own)
    return term.lasts() ? use(own) : null
  })
}

/** After a recovery or the salvage of a sole replica, a row may be ahead of every promise. */
function endTermIfOvertaken({ context, term }: Round, { acceptance, dot }: Version): void {
  const ballot = acceptance?.ballot ?? 0
  if (ballot < term.ballot || isOfIncarnation(dot.actor, term.incarnation)) return
  context.ballots.raisePromise(term.partition, ballot)
  term.end()
}
