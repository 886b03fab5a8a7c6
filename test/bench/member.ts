import { availableParallelism } from 'node:os'
import type { Command } from 'commander'
import { secondsFrom, wholeNumber } from '../../cli/common/options.ts'
import { markdownTable } from '../support/markdown-table.ts'
import { runCommand } from '../support/run-command.ts'
import type { Watcher } from './cluster.ts'
import { withAnnealStore } from './compare/anneal-store.ts'
import { withGenerator } from './compare/go-generator.ts'
import { type CompareOptions, keysOf, type Store } from './compare/store.ts'
import { showNumber, spread } from './figures.ts'
import { addErrors, measureRun } from './measure-run.ts'
import { addBenchOptions, benchOptions, runBenchmark } from './run-benchmark.ts'

type MemberReport = Awaited<ReturnType<typeof measureWorkload>>

const workloads = ['put', 'get', 'consistent-put', 'consistent-get'] as const

export function registerMemberBench(bench: Command): void {
  const command = bench
    .command('member')
    .description('measure one member of three on a core of its own; needs Linux and two cores')
    .option('--keys <n>', 'keys in the cluster', wholeNumber(1, 1e9), 100_000)
    .option('--turns <n>', 'runs of each workload', wholeNumber(1, 1000), 3)
    .option('--seconds <n>', 'the length of a run', secondsFrom(0.1), 5)
    .option('--warmup-seconds <n>', 'unmeasured load before the first run', secondsFrom(0), 25)
  addBenchOptions(command).action(() => {
    if (availableParallelism() < 2) command.error('error: this benchmark needs two cores')
    const options = { ...benchOptions<CompareOptions>(command), workloads }
    return runBenchmark(command, options, async (watcher) => {
      const reports = await measureMember(options, watcher)
      return { report: { reports }, text: formatReports(reports), errors: addErrors(reports) }
    })
  })
}

/** All requests go to the first member, which has core 0. The other members and the load generator share the remaining cores. */
function measureMember(options: CompareOptions, watcher: Watcher): Promise<MemberReport[]> {
  return withGenerator(options.directory, watcher, (generator) =>
    withAnnealStore('Anneal', options, generator, watcher, async (store) => {
      watcher.progress(`writing ${options.keys} keys`)
      await store.preload()
      const [first = 0, ...others] = store.pids
      const otherCores = `1-${availableParallelism() - 1}`
      await confine(first, '0')
      for (const pid of [...others, process.pid]) await confine(pid, otherCores)
      const reports = []
      for (const workload of workloads) {
        watcher.progress(`${workload}: warming up, then ${options.turns} turns`)
        reports.push(await measureWorkload(store, workload, options))
      }
      return reports
    })
  )
}

/** Confines all threads of a process, and its later children, to a list of cores. */
export function confine(pid: number, cores: string): Promise<string> {
  return runCommand('taskset', '--all-tasks', '--cpu-list', '--pid', cores, String(pid))
}

async function measureWorkload(
  store: Store,
  workload: (typeof workloads)[number],
  options: CompareOptions
) {
  const keys = keysOf(workload, options)
  await store.run({ workload, keys, turn: 0, durationMs: 1000 * options.warmupSeconds })
  const turns = []
  for (let turn = 1; turn <= options.turns; turn++) {
    const run = store.run({ workload, keys, turn, durationMs: 1000 * options.seconds })
    const [all, first] = await Promise.all([run, measureRun(store.pids.slice(0, 1), () => run)])
    turns.push({ ...all, firstCpuMicrosPerOp: first.serverCpuMicrosPerOp })
  }
  return {
    workload,
    opsPerSecond: spread(turns.map((turn) => turn.opsPerSecond)),
    firstCpuMicrosPerOp: spread(turns.map((turn) => turn.firstCpuMicrosPerOp)),
    serverCpuMicrosPerOp: spread(turns.map((turn) => turn.serverCpuMicrosPerOp)),
    errors: addErrors(turns)
  }
}

function formatReports(reports: readonly MemberReport[]): string {
  const head = ['workload', 'requests a second', 'CPU of this member, us', 'CPU of all three, us']
  const rows = reports.map((report) => [
    report.workload,
    ...[report.opsPerSecond, report.firstCpuMicrosPerOp, report.serverCpuMicrosPerOp].map(
      (figure) => showNumber(figure?.median ?? Number.NaN)
    )
  ])
  return `${markdownTable(head, rows)}\n`
}
