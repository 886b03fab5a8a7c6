import type { Row } from '../../storage/rows/row-codec.ts'
import type { Version } from '../../storage/versions/version.ts'
import { readAccepted } from './acceptor.ts'
import { lacksRoom, withholdFrom } from './reserved-read.ts'
import { endTermIfOvertaken } from './round-checks.ts'
import { hasRoom, makeRoom } from './round-memory.ts'
import type { Round } from './round-state.ts'
import { unanswered } from './submission.ts'

/**
 * Calls `use` with the proposer's own version of the key, or with null if it has none. The row does not change before the first
 * `await` in `use`. A large value stays on the disk if no unanswered command has room for it. Otherwise the round first waits until it
 * has the memory for the value, and then loads it.
 */
export async function withOwnVersion<T>(
  round: Round,
  use: (own: Version | null) => T | Promise<T>
): Promise<T> {
  const { key, commands } = round
  const { store } = round.context
  const isWanted = ({ size }: Version) => unanswered(commands).some((one) => !lacksRoom(one, size))
  const mayLoad = (own: Version) => isWanted(own) && hasRoom(round, own.size)
  const values = ({ versions }: Row) => versions.filter(mayLoad)
  const load = ({ versions: [own] }: Row) =>
    own && mayLoad(own) ? store.withValues(key, [own])[0] : own
  return await store.withRows(key, { row: true, values }, () => {
    const own = readAccepted(store, key, load) ?? null
    if (own !== null && !mayLoad(own) && isWanted(own))
      return makeRoom(round, own.size).then(() => withOwnVersion(round, use))
    withholdFrom(round, own?.size ?? 0)
    endTermIfOvertaken(round, own)
    return use(own)
  })
}
