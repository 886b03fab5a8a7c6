/** Requests a second: those that were offered, and those that succeeded in time. */
export interface RatePoint {
  readonly offered: number
  readonly goodput: number
}

const firstRate = 2000
const stepsMax = 6
/** The search ends once a rate that fails is at most this factor above a rate that is served. */
const precision = 1.1
/** A recovery counts only if it has lasted this long when the observation ends. */
const steadySeconds = 2

export function isServed({ offered, goodput }: RatePoint): boolean {
  return goodput >= 0.99 * offered
}

/** Doubles or halves the rate until it has passed the capacity, and then bisects. Returns the highest rate that was served, or 0. */
export async function searchCapacity(serves: (rate: number) => Promise<boolean>): Promise<number> {
  let [served, failed, rate] = [0, Infinity, firstRate]
  for (let step = 0; step < stepsMax && failed > served * precision; step++) {
    if (await serves(rate)) served = rate
    else failed = rate
    rate = failed === Infinity ? 2 * served : Math.round((served + failed) / 2)
  }
  return served
}

/** Returns the number of seconds after which every second was served, or null if the store has not recovered. */
export function recoverySeconds(offered: number, successes: readonly number[]): number | null {
  const seconds = successes.findLastIndex((goodput) => !isServed({ offered, goodput })) + 1
  return seconds + steadySeconds <= successes.length ? seconds : null
}
