import type { HintStore } from '../../storage/hints/hint-store.ts'

type HintsSource = Pick<HintStore, 'backlog'>

export interface TargetBacklog {
  readonly target: string
  readonly count: number
  readonly bytes: number
  readonly oldestSeconds: number | null
}

/** Lists the hints that this node holds, by target. */
export function hintsReport(source: HintsSource): readonly TargetBacklog[] {
  return source
    .backlog()
    .filter(({ count }) => count > 0)
    .map(({ target, count, bytes, oldestMs }) => ({
      target,
      count,
      bytes,
      oldestSeconds: oldestMs === null ? null : Math.round(oldestMs / 1000)
    }))
    .sort((a, b) => (a.target < b.target ? -1 : 1))
}

/** Adds the totals over all targets. */
export function summarizeHints(source: HintsSource) {
  const targets = hintsReport(source)
  const ages = targets.flatMap(({ oldestSeconds }) => oldestSeconds ?? [])
  return {
    count: targets.reduce((sum, { count }) => sum + count, 0),
    bytes: targets.reduce((sum, { bytes }) => sum + bytes, 0),
    oldestSeconds: ages.length === 0 ? null : Math.max(...ages),
    targets
  }
}
