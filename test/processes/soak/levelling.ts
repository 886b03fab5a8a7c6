import type { SoakSample } from './journal.ts'

/** A figure of the long run, and how much it may rise from the second quarter to the last. */
export interface SoakFigure {
  readonly name: string
  readonly title: string
  /** The series that must level off. A restart or a wipe resets most figures of the other nodes. */
  readonly judged: readonly string[]
  /** The allowed rise is this share of the earlier level, plus `slack` in the figure's unit. */
  readonly share: number
  readonly slack: number
  /** Whether other work on the machine raises the figure. */
  readonly isTiming?: boolean
}

const ofSteadyNode = (name: string, title: string, share: number, slack: number): SoakFigure => ({
  name,
  title,
  judged: [`n1.${name}`],
  share,
  slack
})

const unjudged = { judged: [], share: 0, slack: 0 }

export const soakFigures: readonly SoakFigure[] = [
  ofSteadyNode('memory', 'Anonymous resident memory (MiB)', 0.05, 4),
  ofSteadyNode('heap', 'JavaScript heap in use (MiB)', 0.05, 2),
  // The next two are parts of the memory. They show where a rise comes from.
  { name: 'code', title: "V8's compiled code and its metadata (MiB)", ...unjudged },
  { name: 'otherMemory', title: 'Anonymous memory without that code (MiB)', ...unjudged },
  ofSteadyNode('descriptors', 'File descriptors', 0.05, 5),
  ofSteadyNode('mappings', 'Memory mappings', 0.05, 10),
  ofSteadyNode('disk', 'Data directory (MiB)', 0.2, 1),
  { name: 'backups', title: 'Backup target (MiB)', judged: ['backups'], share: 0.2, slack: 0.5 },
  {
    ...ofSteadyNode('tombstones', 'Tombstones', 0.2, 50),
    judged: ['n1.tombstones', 'n2.tombstones', 'n3.tombstones']
  },
  { name: 'p99', title: 'Client p99 (ms)', judged: ['p99'], share: 0.5, slack: 2, isTiming: true },
  { ...ofSteadyNode('cpu', 'CPU (% of a core)', 0.5, 1), isTiming: true },
  { name: 'load', title: 'Load average of the machine', ...unjudged },
  { name: 'stolen', title: 'Time that the hypervisor withheld (%)', ...unjudged }
]

export interface Levelling {
  readonly series: string
  readonly title: string
  /** The floors of the second and the last quarter, and the highest last floor that counts as level. */
  readonly second: number
  readonly last: number
  readonly limit: number
  readonly verdict: 'level' | 'grows' | 'too few samples' | 'machine was busier'
}

const samplesMin = 8

/** Returns NaN for no values. */
export function percentileOf(values: readonly number[], percent: number): number {
  const rank = Math.ceil((values.length * percent) / 100)
  return values.toSorted((a, b) => a - b)[Math.max(0, rank - 1)] ?? Number.NaN
}

/**
 * Compares the last quarter of a run with the second. A quarter's floor is its 10th percentile. Garbage, compactions, faults
 * and other work on the machine only add to a figure, so they hardly move the floor, while a leak lifts it.
 * The median may rise by twice the allowance, which catches teeth that grow above a level floor.
 */
export function judgeLevelling(samples: readonly SoakSample[]): Levelling[] {
  const endSeconds = samples.at(-1)?.seconds ?? 0
  const quarters = (series: string, isTiming: boolean) => {
    const of = (quarter: number) =>
      samples
        .filter(({ seconds }) => Math.ceil((4 * seconds) / endSeconds) === quarter)
        .filter(({ isDisturbed }) => !(isTiming && isDisturbed))
        .flatMap(({ figures }) => figures[series] ?? [])
    return [of(2), of(4)] as const
  }
  const [earlyLoad, lateLoad] = quarters('load', true)
  const wasBusier = percentileOf(lateLoad, 10) > 1.5 * percentileOf(earlyLoad, 10) + 0.5
  return soakFigures.flatMap(({ title, judged, share, slack, isTiming = false }) =>
    judged.map((series): Levelling => {
      const [early, late] = quarters(series, isTiming)
      const limitOf = (level: number, times: number) => level + times * (level * share + slack)
      const [second, last] = [percentileOf(early, 10), percentileOf(late, 10)]
      const found = { series, title, second, last, limit: limitOf(second, 1) }
      if (Math.min(early.length, late.length) < samplesMin)
        return { ...found, verdict: 'too few samples' }
      const teethGrow = !isTiming && percentileOf(late, 50) > limitOf(percentileOf(early, 50), 2)
      if (last <= found.limit && !teethGrow) return { ...found, verdict: 'level' }
      return { ...found, verdict: isTiming && wasBusier ? 'machine was busier' : 'grows' }
    })
  )
}
