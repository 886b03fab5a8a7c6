import { sumOf } from '../../core/lists.ts'
import { compareText } from '../../core/order.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'

type HintsSource = Pick<HintStore, 'backlog'>

/** Lists the hints that this node holds, by target. */
export function hintsReport(source: HintsSource) {
  return source
    .backlog()
    .map(({ oldestMs, ...backlog }) => ({ ...backlog, oldestSeconds: Math.round(oldestMs / 1000) }))
    .sort((a, b) => compareText(a.target, b.target))
}

/** Adds the totals over all targets. */
export function summarizeHints(source: HintsSource) {
  const targets = hintsReport(source)
  const ages = targets.map(({ oldestSeconds }) => oldestSeconds)
  return {
    count: sumOf(targets, ({ count }) => count),
    bytes: sumOf(targets, ({ bytes }) => bytes),
    oldestSeconds: ages.length === 0 ? null : Math.max(...ages),
    targets
  }
}
