import { setTimeout as sleep } from 'node:timers/promises'
import { sum } from '../../../core/lists.ts'
import { type Watcher, withCluster } from '../cluster.ts'
import { spread } from '../figures.ts'
import { addErrors, type RunReport, summarizeRuns } from '../measure-run.ts'
import { readCpuMicros } from '../process-cpu.ts'
import { annealStore } from './anneal-store.ts'
import { withOtherStores } from './other-stores.ts'
import { type ComparedWorkload, type CompareOptions, keysOf, type Store } from './store.ts'

export type CompareReport = Awaited<ReturnType<typeof runCompareBenchmark>>
export type Comparison = Awaited<ReturnType<typeof takeTurns>>

/** A store has settled once it uses less than `coreShareMax` for one poll. */
const settling = { pollMs: 200, coreShareMax: 0.25, afterTurnMs: 2000, afterPreloadMs: 20_000 }

/**
 * Measures Anneal, etcd and Valkey. All run at once and get the load in turns, so that a change in the speed of the
 * machine affects all alike. Rejects if the setup fails or a counter is wrong; errors under load go into the report.
 */
export function runCompareBenchmark(options: CompareOptions, watcher: Watcher) {
  return withCluster(options, watcher, (nodes) =>
    withOtherStores(options, watcher, async ({ stores: others, versions, skipped }) => {
      const stores = [annealStore(nodes, options, watcher.signal), ...others]
      for (const store of stores) {
        watcher.progress(`writing ${options.keys} keys to ${store.name}`)
        await store.preload()
      }
      for (const store of stores) await settle(store, settling.afterPreloadMs, watcher.signal)
      const reports: Comparison[] = []
      for (const workload of options.workloads) {
        reports.push(await takeTurns(workload, stores, options, watcher))
      }
      return { versions, skipped, reports }
    })
  )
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
      await settle(store, settling.afterTurnMs, signal)
    }
  }
  if (workload === 'increment') for (const { store, runs } of sides) await checkCounter(store, runs)
  const results = sides.map(({ store, runs }) => {
    const ratios = runs.map(({ opsPerSecond }, turn) =>
      opsPerSecond === 0 ? null : (sides[0]?.runs[turn]?.opsPerSecond ?? 0) / opsPerSecond
    )
    // The warm-up counts only with its errors.
    const summary = { ...summarizeRuns(runs.slice(1)), errors: addErrors(runs) }
    return { store: store.name, ratio: spread(ratios.slice(1)), ...summary }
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

/** Waits for a store's background work, such as compactions, which would slow down the turn of the next store. */
async function settle({ pids }: Store, waitMsMax: number, signal: AbortSignal): Promise<void> {
  const { pollMs, coreShareMax } = settling
  let before = await readCpuMicros(pids)
  for (let waitedMs = 0; before !== null && waitedMs < waitMsMax; waitedMs += pollMs) {
    await sleep(pollMs, undefined, { signal })
    const after = await readCpuMicros(pids)
    if (after === null || after - before < coreShareMax * pollMs * 1000) return
    before = after
  }
}
