import type { Overview } from '../schemas.ts'
import { amount, roughDuration } from '../wording.ts'
import type { Liveness } from './liveness.ts'

/** Adds up the entropy budgets of all nodes by pair of regions. Leaves out the pairs that have no backlog. */
export function entropyOf({ answered }: Liveness): Overview['entropy'] {
  const entries = answered.flatMap(({ region: own, answer }) =>
    (answer.figures?.entropy ?? []).map((entry) => ({
      ...entry,
      regions: [own, entry.region].sort()
    }))
  )
  // A session finds its backlog in bursts, so the rates predict nothing. The repair has its own estimate.
  const isRepairing = answered.some(({ answer }) =>
    answer.repairs.some(({ kind, differences }) => kind !== 'move' && differences > 0)
  )
  const pairs = [...Map.groupBy(entries, ({ regions }) => regions.join(' '))]
  return pairs
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([, group]) => {
      const sum = (field: 'backlog' | 'divergingPerSecond' | 'convergingPerSecond') =>
        Number(group.reduce((total, entry) => total + entry[field], 0).toFixed(1))
      const [backlog, diverging] = [sum('backlog'), sum('divergingPerSecond')]
      const converging = sum('convergingPerSecond')
      const etaSeconds =
        converging > diverging && !isRepairing
          ? Math.ceil(backlog / (converging - diverging))
          : null
      const regions = group[0]?.regions ?? []
      const growth = Math.round(diverging - converging)
      const trend = growth > 0 ? `growing by ${growth} a second` : 'not shrinking'
      const end = etaSeconds === null ? trend : `equal in ${roughDuration(etaSeconds)}`
      // Between regions, the two rates tell whether the link is fast enough.
      const rates =
        regions[0] === regions[1]
          ? ''
          : `${diverging} a second diverge and ${converging} converge; `
      const outlook = isRepairing ? 'a repair is running' : rates + end
      const summary = `${placeOf(regions)}${amount(backlog, 'row')} behind; ${outlook}`
      const figures = { backlog, divergingPerSecond: diverging, convergingPerSecond: converging }
      return backlog === 0 ? [] : [{ regions, ...figures, etaSeconds, summary }]
    })
}

function placeOf([a = '', b = '']: readonly string[]): string {
  if (a !== b) return `between ${a || 'no region'} and ${b}: `
  return a === '' ? '' : `within ${a}: `
}
