import { AnnealError } from '../../core/errors.ts'

/** A retention rule such as `24h,7d,4w`. */
export const keepPattern = '^[1-9][0-9]{0,3}[hdwmy]?(,[1-9][0-9]{0,3}[hdwmy]?){0,5}$'
export const keepWords =
  'counts such as 7d,4w, with h for hours, d days, w weeks, m months, y years, or no unit for the latest backups'

const hourMs = 3_600_000
const dayMs = 24 * hourMs

/** The period that a time falls into, in UTC. A week begins on Monday. */
const periods: Readonly<Record<string, (ms: number) => number>> = {
  h: (ms) => Math.floor(ms / hourMs),
  d: (ms) => Math.floor(ms / dayMs),
  w: (ms) => Math.floor((ms / dayMs + 3) / 7),
  m: (ms) => new Date(ms).getUTCFullYear() * 12 + new Date(ms).getUTCMonth(),
  y: (ms) => new Date(ms).getUTCFullYear()
}

/** Checks the syntax of a retention rule. Errors: `bad_parameter`. */
export function checkKeepRule(rule: string): void {
  if (new RegExp(keepPattern).test(rule)) return
  throw new AnnealError('bad_parameter', `keep is not a retention rule: it takes ${keepWords}`)
}

/**
 * Returns the backups that a rule does not keep. `backups` are oldest first, and the newest always stays.
 *
 * `7d` keeps the first backup of each of the last 7 days that have one. With the last of each day, a backup just after
 * a mistake would replace the one before it. Days without a backup do not count, so an outage deletes nothing.
 */
export function notKept<Backup extends { readonly startedMs: number }>(
  backups: readonly Backup[],
  rule: string
): Backup[] {
  const kept = new Set(backups.slice(-1))
  for (const term of rule.split(',')) {
    const periodOf = periods[term.slice(-1)]
    const groups = Map.groupBy(backups, ({ startedMs }, i) => periodOf?.(startedMs) ?? i)
    for (const [first] of [...groups.values()].slice(-Number.parseInt(term, 10))) {
      if (first !== undefined) kept.add(first)
    }
  }
  return backups.filter((backup) => !kept.has(backup))
}
