import { sum } from '../../../core/lists.ts'
import type { Watcher } from '../cluster.ts'
import { addErrors, type RunReport } from '../measure-run.ts'
import { waitUntilIdle } from '../process-cpu.ts'
import { withAnnealStore } from './anneal-store.ts'
import { withCassandraStore } from './cassandra-store.ts'
import { withGenerator } from './go-generator.ts'
import { withOtherStores } from './other-stores.ts'
import { type ComparedWorkload, type CompareOptions, keysOf, type Store } from './store.ts'
import { runInTurns } from './turns.ts'

export type CompareReport = Awaited<ReturnType<typeof runCompareBenchmark>>
export type Comparison = Awaited<ReturnType<typeof takeTurns>>

/** The longest wait for the background work of a store after its preload. */
const settlingMs = 20_000

/**
 * Measures Anneal, etcd, Valkey and Cassandra. All run at once and get the load in turns, so that a change in the speed of the
 * machine affects all alike. Rejects if the setup fails or a counter is wrong; errors under load go into the report.
 */
export function runCompareBenchmark(options: CompareOptions, watcher: Watcher) {
  return withGenerator(options.directory, watcher, (generator, folder) =>
    withAnnealStore('Anneal', options, generator, watcher, (ours) =>
      withOtherStores(options, folder, generator, watcher, async (others) => {
        const compareWith = (...more: Store[]) =>
          compareStores([ours, ...others.stores, ...more], options, watcher)
        const reports = await (options.jars === undefined
          ? compareWith()
          : withCassandraStore(options.jars, options, generator, watcher, compareWith))
        return { versions: others.versions, skipped: others.skipped, reports }
      })
    )
  )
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
  for (const store of stores) await waitUntilIdle(store.pids, settlingMs, watcher.signal)
  const reports: Comparison[] = []
  for (const workload of options.workloads) {
    const able = stores.filter((store) => store.workloads?.includes(workload) ?? true)
    reports.push(await takeTurns(workload, able, options, watcher))
  }
  return reports
}

/** Runs the turns of one workload, and checks the counters after the increments. */
export async function takeTurns(
  workload: ComparedWorkload,
  stores: readonly Store[],
  options: CompareOptions,
  watcher: Watcher
) {
  const keys = keysOf(workload, options)
  const runs = new Map(stores.map((store) => [store, [] as RunReport[]]))
  const results = await runInTurns(
    workload,
    stores,
    options,
    watcher,
    async (store, turn, durationMs) => {
      const run = await store.run({ workload, keys, turn, durationMs })
      runs.get(store)?.push(run)
      return run
    }
  )
  if (workload === 'increment') for (const [store, own] of runs) await checkCounter(store, own)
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
