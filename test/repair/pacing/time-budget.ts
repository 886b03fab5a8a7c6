import type { Clock, Timers } from '../../../core/ports.ts'
import { Budget } from '../../../repair/pacing/budget.ts'

/** A budget that limits processor time only, and leaves the bytes to `take`. */
export function timeBudget(
  { clock, timers }: { readonly clock: Clock; readonly timers: Timers },
  requestsPerSecond: () => number,
  take: Budget['take'] = async () => {}
): Budget {
  const limits = { bytesPerSecondMax: 0, bytesPerSecondMaxAcrossRegions: 0, isFar: () => false }
  const budget = new Budget(
    { clock, timers, ...limits },
    { requestsPerSecond, onTake() {}, isUrgent: () => false }
  )
  return Object.assign(budget, { take })
}
