import type { Row } from '../../storage/rows/row-codec.ts'
import type { Version } from '../../storage/versions/version.ts'
import { readAccepted } from './acceptor.ts'
import { lacksRoom } from './reserved-read.ts'
import type { Round } from './round-state.ts'
import { unanswered } from './submission.ts'

/**
 * Calls `use` with the proposer's own version of the key, or with null if it has none. The row does not change before the first
 * `await` in `use`. A large value stays on the disk if no unanswered command has room for it.
 */
export async function withOwnVersion<T>(
  { context: { store }, key, commands }: Round,
  use: (own: Version | null) => T | Promise<T>
): Promise<T> {
  const isWanted = ({ size }: Version) => unanswered(commands).some((one) => !lacksRoom(one, size))
  const values = ({ versions }: Row) => versions.filter(isWanted)
  const load = ({ versions: [own] }: Row) =>
    own && isWanted(own) ? store.withValues(key, [own])[0] : own
  return await store.withRows(key, { row: true, values }, () =>
    use(readAccepted(store, key, load) ?? null)
  )
}
