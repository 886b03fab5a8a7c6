import { mebi } from '../../core/limits.ts'
import { showSize } from '../../core/wording.ts'

/** Enough for about 9,600 clients, the peers and the database. */
export const openFilesWanted = 16_000
export const openFilesAdvice =
  'the limit on open files also limits the number of connections. Raise it with `ulimit -n 65536`, or with LimitNOFILE= in a systemd unit'

interface FreeSpace {
  /** With the default settings, a node refuses values below this many free bytes. */
  readonly needed: number
  readonly isLow: boolean
  /** The free space in words, such as "3 GiB free (12 %)". */
  readonly shown: string
}

/** Judges the free space of a disk. Both arguments are in bytes. */
export function freeSpace(free: number, size: number): FreeSpace {
  const needed = Math.min(256 * mebi, size * 0.05)
  const share = size === 0 ? 0 : Math.round((free / size) * 100)
  return { needed, isLow: free < 4 * needed, shown: `${showSize(free)} free (${share} %)` }
}
