/** Combines the reports of a host's processes into one of the same shape. A single report stays as it is. */

import { distinct, sum, sumOf } from '../../core/lists.ts'
import { maxBy } from '../../core/order.ts'
import type { CompactionReport, ExplanationReport, RunReport } from '../api/repair-api.ts'

type Several<Report> = readonly [Report, ...Report[]]

/** The host has the first of these states that one of its processes has. */
const statesByRank = ['running', 'failed', 'cancelled', 'none', 'done']
const urgencyOf = ({ state }: RunReport | CompactionReport) => -statesByRank.indexOf(state)

export function combineCompactions(parts: Several<CompactionReport>): CompactionReport {
  const storages = parts.map(({ storage }) => storage)
  const writeAmplification = mean(storages.map((storage) => storage.writeAmplification))
  return {
    ...maxBy(parts, urgencyOf),
    progress: mean(parts.map(({ progress }) => progress)),
    storage: { ...totals(parts[0].storage, storages), writeAmplification }
  }
}

/** Combines the parts of one repair. `absent` names the processes that have no part in the repair, because they were down or have restarted since. */
export function combineRuns(
  id: string,
  parts: Several<RunReport>,
  absent: readonly string[]
): RunReport {
  const first = maxBy(parts, urgencyOf)
  const times = parts
    .flatMap(({ startedAt, finishedAt }) => [startedAt, finishedAt ?? startedAt])
    .sort()
  const etas = parts.flatMap(({ etaSeconds }) => etaSeconds ?? [])
  const [explanation, ...others] = parts.flatMap((part) => part.explanation ?? [])
  return {
    ...totals(first, parts),
    ...(explanation && { explanation: combineExplanations([explanation, ...others]) }),
    id,
    partitions: totals(
      first.partitions,
      parts.map(({ partitions }) => partitions)
    ),
    progress: mean(parts.map(({ progress }) => progress)),
    skipped: distinct([...parts.flatMap(({ skipped }) => skipped), ...absent]).sort(),
    startedAt: times[0] ?? first.startedAt,
    finishedAt: first.finishedAt === null ? null : (times.at(-1) ?? null),
    etaSeconds: first.etaSeconds === null ? null : Math.max(...etas)
  }
}

function combineExplanations(parts: Several<ExplanationReport>): ExplanationReport {
  const [{ levels, keyLog, everything }] = parts
  return {
    levels: levels.map((level, i) =>
      totals(
        level,
        parts.flatMap((part) => part.levels[i] ?? [])
      )
    ),
    trees: parts.flatMap(({ trees }) => trees),
    keys: parts.flatMap(({ keys }) => keys),
    keyLog: totals(
      keyLog,
      parts.map((part) => part.keyLog)
    ),
    everything: totals(
      everything,
      parts.map((part) => part.everything)
    )
  }
}

/** Returns `base` with each of its numbers replaced by the sum over all parts. */
function totals<Report extends object>(base: Report, parts: readonly Report[]): Report {
  const names = Object.keys(base) as (keyof Report)[]
  const sums = names
    .filter((name) => typeof base[name] === 'number')
    .map((name) => [name, sumOf(parts, (part) => Number(part[name]))])
  return { ...base, ...Object.fromEntries(sums) }
}

function mean(values: readonly number[]): number {
  return values.length === 1 ? sum(values) : Number((sum(values) / values.length).toFixed(3))
}
