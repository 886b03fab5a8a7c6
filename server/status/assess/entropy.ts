import { compareByKey } from '../../../core/order.ts'
import { sumOf } from '../../../core/sum.ts'
import { amount, names, roughDuration } from '../../../core/wording.ts'
import type { Overview } from '../schemas.ts'
import type { Liveness } from './liveness.ts'

type BacklogRates = Pick<
  Overview['entropy'][number],
  'backlog' | 'divergingPerSecond' | 'convergingPerSecond'
>

/**
 * Adds up the entropy budgets of all nodes by pair of regions, and leaves out the pairs that have no backlog.
 *
 * Returns nothing while replicas are known to differ. A session counts only the rows that it has listed so far, so the
 * backlog would be far too small, and the rates would follow the session instead of the writes.
 */
export function entropyOf(
  liveness: Liveness,
  { differing }: Overview['replicas']
): Overview['entropy'] {
  const { answered } = liveness
  const isRepairing = answered.some(({ answer }) =>
    answer.repairs.some(({ kind, differences }) => kind !== 'move' && differences > 0)
  )
  if (isRepairing || differing > 0) return []
  const entries = answered.flatMap(({ region: own, answer }) =>
    answer.figures.entropy.map((entry) => ({
      ...entry,
      regions: [own, entry.region].sort()
    }))
  )
  return [...Map.groupBy(entries, ({ regions }) => regions.join(' '))]
    .sort(compareByKey)
    .map(([, group]) => budgetOf(group, liveness))
    .filter(({ backlog }) => backlog !== 0)
}

/** Adds up the entries of one pair of regions. */
function budgetOf(group: readonly (BacklogRates & { regions: string[] })[], liveness: Liveness) {
  const sum = (field: keyof BacklogRates) =>
    Number(sumOf(group, (entry) => entry[field]).toFixed(1))
  const regions = group[0]?.regions ?? []
  const figures = {
    backlog: sum('backlog'),
    divergingPerSecond: sum('divergingPerSecond'),
    convergingPerSecond: sum('convergingPerSecond')
  }
  const absent = liveness.down.filter((id) => regions.includes(liveness.member(id)?.region ?? ''))
  const { etaSeconds, outlook } = outlookOf(figures, liveness.hosts.shorten(absent))
  return { regions, ...figures, etaSeconds, summary: summaryOf(regions, figures, outlook) }
}

function summaryOf(regions: readonly string[], figures: BacklogRates, outlook: string): string {
  // The backlog is a lower bound, because it does not count a write whose hint was dropped.
  const summary = `${placeOf(regions)}the replicas are at least ${amount(figures.backlog, 'row')} behind, and ${outlook}`
  if (regions[0] === regions[1]) return summary
  // Between regions, the two rates tell whether the link is fast enough.
  return `${summary}. Each second, ${figures.divergingPerSecond} rows diverge and ${figures.convergingPerSecond} converge`
}

/**
 * Estimates when a backlog ends. There is no estimate while `absent` members are down, because the backlog lasts until
 * they return.
 */
function outlookOf(figures: BacklogRates, absent: readonly string[]) {
  const shrinking = figures.convergingPerSecond - figures.divergingPerSecond
  if (absent.length > 0) {
    return { etaSeconds: null, outlook: `are waiting for ${names(absent)} to come back` }
  }
  if (shrinking > 0) {
    const etaSeconds = Math.ceil(figures.backlog / shrinking)
    return { etaSeconds, outlook: `will be equal in ${roughDuration(etaSeconds)}` }
  }
  const growth = Math.round(-shrinking)
  return {
    etaSeconds: null,
    outlook:
      growth > 0
        ? `the backlog grows by ${amount(growth, 'row')} a second`
        : 'the backlog is not shrinking'
  }
}

function placeOf([a = '', b = '']: readonly string[]): string {
  if (a !== b) return `between ${a || 'the nodes without a region'} and ${b}, `
  return a === '' ? '' : `within ${a}, `
}
