import type { Clock, Timers } from '../../../core/ports.ts'
import { Budget } from '../../../repair/pacing/budget.ts'

interface TimePorts {
  readonly clock: Clock
  readonly timers: Timers
  /** By default the process uses a whole core. */
  readonly cpuMs?: () => number
}

/** A budget that limits processor time only, and leaves the bytes to `take`. */
export function timeBudget(
  { clock, timers, cpuMs = () => clock.monotonic() }: TimePorts,
  requestsPerSecond: () => number,
  take: Budget['take'] = async () => {}
): Budget {
  const limits = { bytesPerSecondMax: 0, bytesPerSecondMaxAcrossRegions: 0, isFar: () => false }
  const budget = new Budget({ clock, timers, cpuMs, ...limits }, { requestsPerSecond, onTake() {} })
  return Object.assign(budget, { take })
}
