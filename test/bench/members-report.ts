import { describeErrors, type ErrorCounts } from '../../cli/bench/statistics.ts'
import type { Proof } from '../../cli/demo/differing-partitions.ts'
import { row } from './figures.ts'
import { type Phase, summarizePhase } from './repair/foreground.ts'

export interface MeasuredChange {
  readonly name: string
  readonly rowsPlanned: number
  readonly rowsMoved: number
  /** From the commit until the new replicas are filled, and until the former ones are empty. */
  readonly fillSeconds: number
  readonly seconds: number
}

interface MeasuredMembers {
  readonly changes: readonly MeasuredChange[]
  readonly writes: readonly Phase[]
  readonly reads: readonly Phase[]
  readonly retries: number
  readonly errors: ErrorCounts
  readonly proof: Proof
}

export type MembersReport = ReturnType<typeof summarizeMembers>

/** Adds to each change the foreground latencies before and during it. They are null for a change without load. */
export function summarizeMembers({ changes, writes, reads, ...outcome }: MeasuredMembers) {
  const latencies = (phases: readonly Phase[], name: string) => {
    const [before, during] = [
      summarizePhase(phases, `before ${name}`),
      summarizePhase(phases, name)
    ]
    return before.operations === 0 ? null : { before, during }
  }
  const summaries = changes.map((change) => ({
    ...change,
    rowsPerSecond: change.rowsMoved / change.fillSeconds,
    writes: latencies(writes, change.name),
    reads: latencies(reads, change.name)
  }))
  return { changes: summaries, ...outcome }
}

export function formatMembersReport({ changes, retries, errors, proof }: MembersReport): string {
  const lines = changes.flatMap((change) => [
    `${change.name}\n`,
    row('  rows planned, moved', [change.rowsPlanned, change.rowsMoved]),
    row('  rows per second', [change.rowsPerSecond]),
    row('  seconds to fill, in all', [change.fillSeconds, change.seconds], 1),
    ...(['writes', 'reads'] as const).flatMap((kind) => {
      const { before, during } = change[kind] ?? {}
      return before && during
        ? row(`  p99 of ${kind} before, during, ms`, [before.p99Ms, during.p99Ms], 1)
        : []
    })
  ])
  const verdict = proof.equal
    ? 'Proof: all replicas hold equal bytes, and former replicas hold nothing.'
    : `THE REPLICAS DIFFER:\n  ${proof.findings.join('\n  ')}`
  lines.push(row('retries on a second node', [retries]), row('errors', [describeErrors(errors)]))
  return `${lines.join('')}\n${verdict}\n`
}
