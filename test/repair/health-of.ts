import type { RepairHealth } from '../../repair/anti-entropy/session-limits.ts'

/** The health of a cluster in which no node is slow. */
export function healthOf(isUp: (id: string) => boolean = () => true): RepairHealth {
  return { isWithinReach: isUp, isOperational: isUp, hangs: () => false }
}
