import { row, type Spread, showNumber, spread } from '../figures.ts'
import type { Proof } from './prove-equal.ts'

export interface RepairScenario {
  /** The scenario as written on the command line. */
  readonly name: string
  /** The number of outdated keys on one replica; `all` if that replica is empty. */
  readonly stale: number | 'all'
}

/** The figures of one repair. test/bench/README.md defines them. */
export interface RepairRunReport {
  readonly seconds: number
  readonly roundTrips: number
  readonly indexBytes: number
  readonly dataBytes: number
  readonly rowsShipped: number
  readonly rowsNeeded: number
  readonly serverCpuSeconds: number | null
}

type ScenarioReport = ReturnType<typeof summarizeScenario>

export interface RepairReport {
  readonly fillSeconds: number
  readonly scenarios: readonly ScenarioReport[]
  readonly proof: Proof
}

/** Combines the runs of one scenario. Ratios are null if there was nothing to repair. */
export function summarizeScenario(scenario: RepairScenario, runs: readonly RepairRunReport[]) {
  const of = (figure: (run: RepairRunReport) => number | null) => spread(runs.map(figure))
  const hasRows = runs.every(({ rowsNeeded, dataBytes }) => rowsNeeded > 0 && dataBytes > 0)
  const ratio: typeof of = (figure) => (hasRows ? of(figure) : null)
  return {
    scenario,
    seconds: of((run) => run.seconds),
    roundTrips: of((run) => run.roundTrips),
    indexBytes: of((run) => run.indexBytes),
    dataBytes: of((run) => run.dataBytes),
    rowsShipped: of((run) => run.rowsShipped),
    rowsNeeded: of((run) => run.rowsNeeded),
    rowsPerSecond: of((run) => run.rowsShipped / Math.max(run.seconds, 0.001)),
    serverCpuSeconds: of((run) => run.serverCpuSeconds),
    rowsShippedOverNeeded: ratio((run) => run.rowsShipped / run.rowsNeeded),
    allBytesOverRowBytes: ratio((run) => (run.indexBytes + run.dataBytes) / run.dataBytes),
    indexBytesPerRow: ratio((run) => run.indexBytes / run.rowsNeeded),
    runs
  }
}

/** Formats the medians as a table with a column for each scenario. */
export function formatRepairReport({ scenarios, proof }: RepairReport): string {
  const line = (label: string, figure: (report: ScenarioReport) => Spread | null, digits = 0) => {
    const medians = scenarios.map((report) => figure(report)?.median ?? '-')
    return row(`  ${label}`, medians, digits)
  }
  const names = scenarios.map(({ scenario }) => scenario.name)
  return [
    row('stale keys', names),
    line('seconds', (report) => report.seconds, 2),
    line('round trips', (report) => report.roundTrips),
    line('index, bytes', (report) => report.indexBytes),
    line('rows, bytes', (report) => report.dataBytes),
    line('rows shipped', (report) => report.rowsShipped),
    line('rows needed', (report) => report.rowsNeeded),
    line('shipped / needed', (report) => report.rowsShippedOverNeeded, 3),
    line('all bytes / row bytes', (report) => report.allBytesOverRowBytes, 3),
    line('index bytes per row', (report) => report.indexBytesPerRow, 1),
    line('rows per second', (report) => report.rowsPerSecond),
    line('server CPU, seconds', (report) => report.serverCpuSeconds, 2),
    describeProof(proof)
  ].join('')
}

function describeProof({ equal, partitions, rows, sampledKeys, findings }: Proof): string {
  const compared =
    `${partitions} roots over ${showNumber(rows)} keys, recomputed from the rows of every ` +
    `node, and the digests of ${sampledKeys} keys`
  if (equal) return `\nProof: all replicas hold equal bytes (${compared}).\n`
  return `\nTHE REPLICAS DIFFER (${compared}):\n  ${findings.join('\n  ')}\n`
}
