import { sum, sumOf } from '../../core/lists.ts'
import { secondsLeft } from '../../core/recent-rate.ts'
import { waitsForTurn } from '../../repair/membership/membership-catch-ups.ts'
import { allPartitions, type Ring, targetOf } from '../../ring/ring.ts'
import type { Survey } from './phase-conditions.ts'
import { rowsIn } from './progress.ts'

/** The measured rates of one node without client traffic. They apply to the phases that have not begun. */
const usualPerSecond = { rowsFilled: 20_000, partitionsProven: 250, rowsHandedOver: 20_000 }
/** A shorter fill is not worth stopping the node for a clone. */
export const longFillSeconds = 3600
/** The minimum duration of a phase. Its sessions and messages take this long however few rows move. */
const phaseSeconds = 1
/** The share of the whole change at which each phase starts and ends. */
const shares = { filling: [0, 0.6], joint: [0.6, 0.7], handover: [0.7, 0.99] } as const

/**
 * Estimates the duration of a change that has not begun. The other arguments refer to the nodes that receive and that
 * hand over the most.
 */
export function plannedSeconds(
  partitions: number,
  rowsIn: number,
  rowsOut: number,
  secondsAtCap: number
): number {
  const filling = phaseSeconds + Math.max(rowsIn / usualPerSecond.rowsFilled, secondsAtCap)
  const handover = phaseSeconds + rowsOut / usualPerSecond.rowsHandedOver
  return Math.ceil(filling + jointSeconds(partitions) + handover)
}

/**
 * Estimates the completed fraction of a running change, from 0 to 0.99, and the time until its last phase ends. `total`
 * counts the partitions that move, and `waiting` those that have not finished the phase.
 *
 * The rows that are left come from the Merkle trees, because the counters of a session do not survive a restart.
 */
export function estimateChange(
  ring: Ring,
  phase: keyof typeof shares,
  survey: Survey,
  { total, waiting }: Record<'total' | 'waiting', number>
): { readonly progress: number; readonly etaSeconds: number | null } {
  const { latest, holdups } = survey
  const most = allPartitions(ring).map((partition) => rowsIn(latest, partition))
  const fills = [...(phase === 'filling' ? holdups : [])].map(([id, unfilled]) => {
    const { rows = [], rowsPerSecond = 0 } = latest.get(id) ?? {}
    const left = sumOf(unfilled, (partition) => (most[partition] ?? 0) - (rows[partition] ?? 0))
    return { left, perSecond: rowsPerSecond }
  })
  const { replicas } = targetOf(ring)
  const handovers = [...latest].map(([id, { rows, rowsPerSecond }]) => ({
    left: sum(rows.filter((_, partition) => !replicas[partition]?.includes(id))),
    perSecond: (phase === 'handover' && rowsPerSecond) || usualPerSecond.rowsHandedOver
  }))
  const filling = isStuck(survey) ? null : secondsLeft(fills)
  const joint = phase === 'handover' ? 0 : jointSeconds(phase === 'joint' ? waiting : total)
  const handover = phaseSeconds + (secondsLeft(handovers) ?? 0)

  const rowsToFill = sum(most.map((rows, partition) => rows * ring.pending(partition).length))
  const left =
    rowsToFill > 0 ? sumOf(fills, (fill) => fill.left) / rowsToFill : waiting / (total || 1)
  const [from, to] = shares[phase]
  return {
    progress: Number((to - (to - from) * Math.min(1, left)).toFixed(3)),
    etaSeconds: filling === null ? null : Math.ceil(filling + joint + handover)
  }
}

/**
 * Whether the change makes no progress, or waits for a node that is silent or has an obstacle. A node reports an obstacle
 * until its next session has ended, so the report does not count while rows move. A wait for a busy source is no obstacle.
 */
function isStuck({ answers, holdups, isStalled }: Survey): boolean {
  const isHeldUp = (id: string) => {
    const { reason, rowsPerSecond } = answers.get(id) ?? {}
    return reason !== '' && !reason?.startsWith(waitsForTurn) && !rowsPerSecond
  }
  return isStalled || holdups.keys().some(isHeldUp)
}

function jointSeconds(partitions: number): number {
  return Math.max(phaseSeconds, partitions / usualPerSecond.partitionsProven)
}
