import { splitBy } from '../core/lists.ts'
import { isMetBy, majorityOf } from './quorum.ts'
import type { Ring } from './ring.ts'

/** How many hosts of some members count for a majority. */
export interface HostCount {
  readonly hosts: number
  /** The hosts on which a majority of the members passes the test. */
  readonly passing: number
}

/**
 * Counts hosts instead of members, so that a host with many processes is no majority by itself. Any two majorities of
 * hosts still share a member: they share a host, and each has a majority of the members there.
 */
export function countHosts(
  ring: Pick<Ring, 'hostOf'>,
  members: readonly string[],
  passes: (id: string) => boolean
): HostCount {
  const hosts = splitBy(members, ring.hostOf)
  const passing = hosts.filter((ids) => isMetBy(majorityOf(ids), passes))
  return { hosts: hosts.length, passing: passing.length }
}
