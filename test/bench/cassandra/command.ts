import { readFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import type { Command } from 'commander'
import { wholeNumber } from '../../../cli/common/options.ts'
import { markdownTable } from '../../support/markdown-table.ts'
import type { Watcher } from '../cluster.ts'
import { showNumber, spread } from '../figures.ts'
import { latencyMsAt, runOpenLoop } from '../illness/open-loop.ts'
import { waitUntilIdle } from '../process-cpu.ts'
import { addBenchOptions, benchOptions, runBenchmark } from '../run-benchmark.ts'
import { withAnneal } from './anneal-nodes.ts'
import { withCassandra } from './cassandra-nodes.ts'
import {
  type KeyRange,
  type RepairedStore,
  type RepairMode,
  repairModes,
  type StoreOptions
} from './repaired-store.ts'

interface CassandraBenchOptions extends StoreOptions {
  readonly jars?: string
  readonly differences: readonly number[]
  readonly turns: number
  readonly fullTurns: number
  readonly loadRate: number
  readonly loadSeconds: number
}

/** One turn of one store. The first two figures are those of a repair without clients, and the others those of a second repair. */
export interface RepairTurn {
  readonly store: string
  readonly mode: RepairMode
  readonly differences: number
  readonly seconds: number
  readonly loopbackBytes: number
  readonly p99BeforeMs: number
  readonly p99DuringMs: number
  readonly requestsDuring: number
}

/** The longest wait for compactions before a repair. */
const settleMsMax = 120_000
const noTuning = { yaml: {}, javaOptions: [] }

export function registerCassandraBench(bench: Command): void {
  const keyCount = wholeNumber(1, 1e9)
  const command = bench
    .command('cassandra')
    .description('let Anneal and Cassandra repair the same differences in turns; needs Linux')
    .option('--jars <dir>', 'the jar files of Cassandra 5; without them, only Anneal is measured')
    .option('--keys <n>', 'keys in each cluster', keyCount, 2_000_000)
    .option(
      '--differences <list>',
      'the numbers of stale keys on one replica',
      (list) => list.split(',').map((count) => keyCount(count)),
      [10, 10_000]
    )
    .option('--turns <n>', 'turns of each store', wholeNumber(1, 100), 3)
    .option('--full-turns <n>', 'the turns that also have a full repair', wholeNumber(0, 100), 1)
    .option('--load-rate <n>', 'requests per second of the clients', wholeNumber(1, 1e5), 100)
    .option('--load-seconds <n>', 'seconds of load before a repair', wholeNumber(1, 3600), 10)
  addBenchOptions(command).action(() => {
    const options = benchOptions<CassandraBenchOptions>(command)
    if (Math.max(...options.differences) > options.keys) {
      command.error(`error: --differences exceeds --keys ${options.keys}`)
    }
    return runBenchmark(command, options, async (watcher) => {
      const reports = await withStores(options, watcher, (stores) =>
        takeTurns(stores, options, watcher)
      )
      return { report: { reports }, text: formatTurns(reports), errors: {} }
    })
  })
}

function withStores<T>(
  options: CassandraBenchOptions,
  watcher: Watcher,
  work: (stores: readonly RepairedStore[]) => Promise<T>
): Promise<T> {
  const { jars } = options
  return withAnneal(options, watcher, (anneal) =>
    jars === undefined
      ? work([anneal])
      : withCassandra(resolve(jars), noTuning, options, watcher, (cassandra) =>
          work([anneal, cassandra])
        )
  )
}

async function takeTurns(
  stores: readonly RepairedStore[],
  options: CassandraBenchOptions,
  { progress, signal }: Watcher
): Promise<RepairTurn[]> {
  for (const store of stores) {
    progress(`writing ${options.keys} keys to ${store.name}`)
    await store.fill()
    // This heals what the fill has missed, and lets Cassandra mark its tables as repaired.
    await store.repair('incremental')
  }
  const allPids = () => stores.flatMap((store) => store.pids())
  const settle = () => waitUntilIdle(allPids(), settleMsMax, signal)
  const turns: RepairTurn[] = []
  for (let turn = 1; turn <= options.turns; turn++) {
    for (const differences of options.differences) {
      for (const mode of turn <= options.fullTurns ? repairModes : (['incremental'] as const)) {
        // Each repair gets other keys, as far as there are enough.
        const rangeAt = (index: number): KeyRange => ({
          firstKey: (index * differences) % (options.keys - differences + 1),
          keys: differences
        })
        const [first, second] = [rangeAt(turns.length * 2), rangeAt(turns.length * 2 + 1)]
        for (const store of stores) {
          progress(`turn ${turn}: ${store.name}, ${mode}, ${differences} differences`)
          const alone = await healing(store, first, settle, () => repairAlone(store, mode))
          const loaded = await healing(store, second, settle, () =>
            repairUnderLoad(store, mode, options, signal)
          )
          const figures = { store: store.name, mode, differences, ...alone, ...loaded }
          progress(JSON.stringify(figures))
          turns.push(figures)
        }
      }
    }
  }
  return turns
}

/** Makes a range stale, waits with `settle` for all stores, and checks that `repair` heals the range. */
async function healing<T>(
  store: RepairedStore,
  range: KeyRange,
  settle: () => Promise<void>,
  repair: () => Promise<T>
): Promise<T> {
  await store.makeStale(range)
  if (!(await store.isStale(range))) throw new Error(`${store.name} has healed without a repair`)
  await settle()
  const figures = await repair()
  if (await store.isStale(range)) throw new Error(`${store.name} is still stale after its repair`)
  return figures
}

async function repairAlone(store: RepairedStore, mode: RepairMode) {
  const before = await readLoopbackBytes()
  const seconds = await store.repair(mode)
  return { seconds, loopbackBytes: (await readLoopbackBytes()) - before }
}

async function readLoopbackBytes(): Promise<number> {
  return Number(/^\s*lo:\s*(\d+)/m.exec(await readFile('/proc/net/dev', 'latin1'))?.[1])
}

async function repairUnderLoad(
  store: RepairedStore,
  mode: RepairMode,
  { loadRate: rate, loadSeconds }: CassandraBenchOptions,
  signal: AbortSignal
) {
  const load = (untilMs: number, stop: AbortSignal) =>
    runOpenLoop(store.send, { fromMs: 0, untilMs, rate }, stop)
  // The first load warms up the node that has just been restarted.
  await load(loadSeconds * 1000, signal)
  const before = await load(loadSeconds * 1000, signal)
  const repaired = new AbortController()
  const [during] = await Promise.all([
    load(Number.POSITIVE_INFINITY, repaired.signal),
    store.repair(mode).finally(() => repaired.abort())
  ])
  return {
    p99BeforeMs: latencyMsAt(before, 99),
    p99DuringMs: latencyMsAt(during, 99),
    requestsDuring: during.length
  }
}

/** Formats the medians of the turns. */
function formatTurns(turns: readonly RepairTurn[]): string {
  const groups = Map.groupBy(turns, (turn) => `${turn.differences} ${turn.mode} ${turn.store}`)
  const rows = [...groups].map(([name, group]) => {
    const median = (figure: (turn: RepairTurn) => number, digits = 0) =>
      showNumber(spread(group.map(figure))?.median ?? Number.NaN, digits)
    return [
      ...name.split(' '),
      median((turn) => turn.seconds, 2),
      median((turn) => turn.loopbackBytes / 1024),
      median((turn) => turn.p99BeforeMs, 1),
      median((turn) => turn.p99DuringMs, 1),
      median((turn) => turn.requestsDuring)
    ]
  })
  const figures = ['seconds', 'KiB', 'p99 before, ms', 'p99 during, ms', 'requests during']
  return `${markdownTable(['differences', 'repair', 'store', ...figures], rows)}\n`
}
