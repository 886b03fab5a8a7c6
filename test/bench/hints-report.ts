import { describeErrors, type ErrorCounts } from '../../cli/bench/statistics.ts'
import type { Proof } from '../../cli/demo/differing-partitions.ts'
import { describeProof, row, showNumber } from './figures.ts'
import { type Phase, summarizePhase } from './repair/foreground.ts'

export interface MeasuredHints {
  readonly fillSeconds: number
  /** The time from the restart of the node to the delivery of the last hint. */
  readonly drainSeconds: number
  /** The backlog after the fill, including hints of the foreground load. */
  readonly hints: number
  readonly hintBytes: number
  readonly phases: readonly Phase[]
  readonly errors: ErrorCounts
  readonly proof: Proof
}

export type HintsReport = ReturnType<typeof summarizeHints>

/** Merges phases with the same name. `worst` is the single phase with the highest p99. */
export function summarizeHints(measured: MeasuredHints) {
  const phases = [...Map.groupBy(measured.phases, ({ name }) => name)].map(([name, parts]) => {
    const each = parts.map((part) => summarizePhase([part], name))
    const worst = each.reduce((a, b) => (b.p99Ms > a.p99Ms ? b : a))
    return { name, ...summarizePhase(parts, name), worst }
  })
  const hintsPerSecond = measured.hints / Math.max(measured.drainSeconds, 0.001)
  return { ...measured, hintsPerSecond, phases }
}

export function formatHintsReport(report: HintsReport): string {
  return [
    row('hints', [report.hints]),
    row('  bytes', [report.hintBytes]),
    row('  written in, seconds', [report.fillSeconds], 1),
    row('  delivered in, seconds', [report.drainSeconds], 1),
    row('  delivered per second', [report.hintsPerSecond]),
    '\n',
    row('foreground writes', ['operations', 'p50, ms', 'p99, ms', 'worst p99, ms']),
    ...report.phases.map(({ name, operations, p50Ms, p99Ms, worst }) =>
      row(`  ${name}`, [showNumber(operations), p50Ms, p99Ms, worst.p99Ms], 2)
    ),
    row('  errors', [describeErrors(report.errors)]),
    describeProof(report.proof)
  ].join('')
}
