import type { Layout } from '../../ring/layout.ts'
import type { Ring } from '../../ring/ring.ts'

/** The progress of a membership change. */
export interface ChangeProgress {
  readonly phase: Exclude<Ring['phase'], 'settled'>
  /** The partitions that move, and the partitions that have not finished this phase. */
  readonly total: number
  readonly waiting: number
  readonly rowsMoved: number
  readonly rowsToFill: number
}

/** The measured rates of a node without client traffic. */
const perSecond = { rowsFilled: 30_000, partitionsProven: 100, rowsHandedOver: 20_000 }
/** The minimum duration of a phase. Its sessions and messages take this long however few rows move. */
const phaseSeconds = 1
/** The share of the whole change at which each phase starts and ends. */
const shares = { filling: [0, 0.6], joint: [0.6, 0.7], handover: [0.7, 0.99] } as const

/**
 * Estimates the duration of a change that has not begun. `rows` and `secondsAtCap` refer to the node that receives the
 * most.
 */
export function plannedSeconds(partitions: number, rows: number, secondsAtCap: number): number {
  const filling = phaseSeconds + Math.max(rows / perSecond.rowsFilled, secondsAtCap)
  return Math.ceil(filling + jointSeconds(partitions) + handoverSeconds(rows))
}

/** Returns the completed fraction of the whole change, from 0 to 0.99. */
export function progressOf({
  phase,
  total,
  waiting,
  rowsMoved,
  rowsToFill
}: ChangeProgress): number {
  const [from, to] = shares[phase]
  const hasRows = phase === 'filling' && rowsMoved + rowsToFill > 0
  const done = hasRows ? rowsMoved / (rowsMoved + rowsToFill) : 1 - waiting / (total || 1)
  return Number((from + (to - from) * done).toFixed(3))
}

/**
 * Estimates the time left: it extrapolates the running phase and adds the usual time of the later ones. Returns null
 * during the first 2 % of the rows.
 */
export function secondsLeft(
  { phase, total, waiting, rowsMoved, rowsToFill }: ChangeProgress,
  { startedMs, finishedMs }: Layout,
  nowMs: number
): number | null {
  const rows = rowsMoved + rowsToFill
  const since = (ms: number) => Math.max(0, (nowMs - ms) / 1000)
  if (phase === 'joint') return Math.ceil(jointSeconds(waiting) + handoverSeconds(rows))
  if (phase === 'handover') {
    // A former replica compares all its partitions before it empties the first.
    const seconds = Math.max(0, since(finishedMs) - phaseSeconds)
    const usual = { seconds: rows / perSecond.rowsHandedOver, weight: 0.2 }
    return Math.ceil(extrapolate(1 - waiting / (total || 1), seconds, usual)) || 1
  }
  if (rowsMoved < rows / 50) return null
  const usual = { seconds: rows / perSecond.rowsFilled, weight: 0.02 }
  const filling = extrapolate(rows === 0 ? 1 : rowsMoved / rows, since(startedMs), usual)
  return Math.ceil(filling + jointSeconds(total) + handoverSeconds(rows))
}

/**
 * Extrapolates the duration of a phase from its progress. Early measurements are unsteady, so they are blended with the
 * usual duration, as if the share `weight` had already been done at the usual pace.
 */
function extrapolate(done: number, seconds: number, usual: Record<'seconds' | 'weight', number>) {
  return ((1 - done) * (seconds + usual.weight * usual.seconds)) / (done + usual.weight)
}

function jointSeconds(partitions: number): number {
  return Math.max(phaseSeconds, partitions / perSecond.partitionsProven)
}

function handoverSeconds(rows: number): number {
  return phaseSeconds + rows / perSecond.rowsHandedOver
}
