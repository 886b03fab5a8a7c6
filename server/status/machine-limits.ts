import { showSize } from '../../core/wording.ts'

/** Enough for about 9,600 clients, the peers and the database. */
export const openFilesWanted = 16_000
export const openFilesAdvice =
  'the limit on open files also limits the number of connections. Raise it with `ulimit -n 524288`, or in the limits of its service or container'

/** Returns the free space of a disk in words, such as "3 GiB free (12 %)". Both arguments are in bytes. */
export function showFreeShare(free: number, size: number): string {
  const share = size === 0 ? 0 : Math.round((free / size) * 100)
  return `${showSize(free)} free (${share} %)`
}
