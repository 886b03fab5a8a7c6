/** What the two jobs that give space back have in common: `SpaceReclaim` for the tables, and `Mover` for the value files. */

/** The governor's budget. `rateFraction` is 0 while background work is paused. */
export interface ReclaimBudget {
  readonly rateFraction: number
  readonly isBusy: boolean
}

export const lacksSpace =
  'the disk has too little free space for a compaction; free or add disk space, and try again'

const busySleepPerWork = 4

/** Returns how many times as long as its last step a job sleeps. An urgent one does not wait for the clients' load to end. */
export function sleepPerWork({ isBusy, rateFraction }: ReclaimBudget, isUrgent: boolean): number {
  return isUrgent ? 1 : (isBusy ? busySleepPerWork : 1) / rateFraction
}
