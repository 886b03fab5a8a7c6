import type { Watcher } from '../cluster.ts'
import { spread } from '../figures.ts'
import { addErrors, type RunReport, summarizeRuns } from '../measure-run.ts'
import { readPeakBytes, waitUntilIdle } from '../process-cpu.ts'

export interface TurnOptions {
  readonly turns: number
  readonly seconds: number
  readonly warmupSeconds: number
}

/** The longest wait for the background work of a store after its turn. */
const settlingMs = 2000
/** The stores take turns in their warm-up too. Otherwise the first would be idle for longest before its runs. */
const warmupTurnSeconds = 5

/** Warms up the stores, and runs their turns in changing order. The ratios compare the first store with each store. */
export async function runInTurns<Side extends { name: string; pids: readonly number[] }>(
  label: string,
  stores: readonly Side[],
  options: TurnOptions,
  { progress, signal }: Watcher,
  run: (store: Side, turn: number, durationMs: number) => Promise<RunReport>
) {
  const sides = stores.map((store) => ({ store, runs: [] as RunReport[] }))
  const warmups = Math.max(1, Math.ceil(options.warmupSeconds / warmupTurnSeconds))
  for (let round = 0; round < warmups + options.turns; round++) {
    const turn = Math.max(0, round + 1 - warmups)
    progress(`${label}: ${turn === 0 ? 'warming up' : `turn ${turn} of ${options.turns}`}`)
    const durationMs = 1000 * (turn === 0 ? options.warmupSeconds / warmups : options.seconds)
    const first = turn % sides.length
    const rotated = [...sides.slice(first), ...sides.slice(0, first)]
    // Otherwise each of three stores would mostly follow the same one.
    if (sides.length > 2 && Math.floor(turn / sides.length) % 2 === 1) rotated.reverse()
    for (const { store, runs } of rotated) {
      runs.push(await run(store, turn, durationMs))
      if (durationMs > 0) await waitUntilIdle(store.pids, settlingMs, signal)
    }
  }
  const peaks = await Promise.all(stores.map(({ pids }) => readPeakBytes(pids)))
  return sides.map(({ store, runs }, index) => {
    const ratios = runs.map(({ opsPerSecond }, round) =>
      opsPerSecond === 0 ? null : (sides[0]?.runs[round]?.opsPerSecond ?? 0) / opsPerSecond
    )
    // The warm-up counts only with its errors.
    const summary = { ...summarizeRuns(runs.slice(warmups)), errors: addErrors(runs) }
    const peakBytes = peaks[index] ?? null
    return { store: store.name, ratio: spread(ratios.slice(warmups)), peakBytes, ...summary }
  })
}
