import { resolve } from 'node:path'
import { sum } from '../../../core/lists.ts'
import type { Watcher } from '../cluster.ts'
import { spread } from '../figures.ts'
import { addErrors, type RunReport, summarizeRuns } from '../measure-run.ts'
import { readPeakBytes, waitUntilIdle } from '../process-cpu.ts'
import { withAnnealStore } from './anneal-store.ts'
import { withCassandraStore } from './cassandra-store.ts'
import { type GoGenerator, withGenerator } from './go-generator.ts'
import { withOtherStores } from './other-stores.ts'
import { type ComparedWorkload, type CompareOptions, keysOf, type Store } from './store.ts'

export type CompareReport = Awaited<ReturnType<typeof runCompareBenchmark>>
export type Comparison = Awaited<ReturnType<typeof takeTurns>>

/** The longest waits for the background work of a store. */
const settling = { afterTurnMs: 2000, afterPreloadMs: 20_000 }

/**
 * Measures Anneal, etcd, Valkey and Cassandra. All run at once and get the load in turns, so that a change in the speed of the
 * machine affects all alike. Rejects if the setup fails or a counter is wrong; errors under load go into the report.
 */
export function runCompareBenchmark(options: CompareOptions, watcher: Watcher) {
  return withGenerator(options.directory, watcher, (generator, folder) =>
    withAnnealStores(options, generator, watcher, (ours) =>
      withOtherStores(options, folder, generator, watcher, async (others) => {
        const compareWith = (...more: Store[]) =>
          compareStores([...ours, ...others.stores, ...more], options, watcher)
        const reports = await (options.jars === undefined
          ? compareWith()
          : withCassandraStore(options.jars, options, generator, watcher, compareWith))
        return { versions: others.versions, skipped: others.skipped, reports }
      })
    )
  )
}

/** Runs `work` on a cluster of this checkout, and on one of the baseline if there is one. */
function withAnnealStores<T>(
  options: CompareOptions,
  generator: GoGenerator,
  watcher: Watcher,
  work: (stores: readonly Store[]) => Promise<T>
): Promise<T> {
  return withAnnealStore('Anneal', options, generator, watcher, (current) => {
    if (options.baseline === undefined) return work([current])
    const older = { ...options, program: resolve(options.baseline) }
    return withAnnealStore('baseline', older, generator, watcher, (baseline) =>
      work([current, baseline])
    )
  })
}

async function compareStores(
  stores: readonly Store[],
  options: CompareOptions,
  watcher: Watcher
): Promise<Comparison[]> {
  for (const store of stores) {
    watcher.progress(`writing ${options.keys} keys to ${store.name}`)
    await store.preload()
  }
  for (const store of stores)
    await waitUntilIdle(store.pids, settling.afterPreloadMs, watcher.signal)
  const reports: Comparison[] = []
  for (const workload of options.workloads) {
    const able = stores.filter((store) => store.workloads?.includes(workload) ?? true)
    reports.push(await takeTurns(workload, able, options, watcher))
  }
  return reports
}

/** Warms up each store and runs the turns of one workload. The ratios compare the first store with each store. */
export async function takeTurns(
  workload: ComparedWorkload,
  stores: readonly Store[],
  options: CompareOptions,
  { progress, signal }: Watcher
) {
  const keys = keysOf(workload, options)
  const sides = stores.map((store) => ({ store, runs: [] as RunReport[] }))
  for (let turn = 0; turn <= options.turns; turn++) {
    progress(`${workload}: ${turn === 0 ? 'warming up' : `turn ${turn} of ${options.turns}`}`)
    const durationMs = 1000 * (turn === 0 ? options.warmupSeconds : options.seconds)
    const first = turn % sides.length
    for (const { store, runs } of [...sides.slice(first), ...sides.slice(0, first)]) {
      runs.push(await store.run({ workload, keys, turn, durationMs }))
      await waitUntilIdle(store.pids, settling.afterTurnMs, signal)
    }
  }
  if (workload === 'increment') for (const { store, runs } of sides) await checkCounter(store, runs)
  const peaks = await Promise.all(stores.map(({ pids }) => readPeakBytes(pids)))
  const results = sides.map(({ store, runs }, index) => {
    const ratios = runs.map(({ opsPerSecond }, turn) =>
      opsPerSecond === 0 ? null : (sides[0]?.runs[turn]?.opsPerSecond ?? 0) / opsPerSecond
    )
    // The warm-up counts only with its errors.
    const summary = { ...summarizeRuns(runs.slice(1)), errors: addErrors(runs) }
    const peakBytes = peaks[index] ?? null
    return { store: store.name, ratio: spread(ratios.slice(1)), peakBytes, ...summary }
  })
  return { workload, keys, stores: results }
}

/** Checks that each confirmed increment has counted once. A failed increment may have counted too. */
async function checkCounter(store: Store, runs: readonly RunReport[]): Promise<void> {
  const confirmed = sum(runs.map((run) => run.operations))
  const failed = sum(Object.values(addErrors(runs)))
  const counter = await store.readCounter()
  if (counter >= confirmed && counter <= confirmed + failed) return
  throw new Error(`${store.name} confirmed ${confirmed} increments, but its counter is ${counter}`)
}
