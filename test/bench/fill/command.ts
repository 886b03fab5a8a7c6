import { type Command, InvalidArgumentError, Option } from 'commander'
import { wholeNumber } from '../../../cli/common/options.ts'
import { addBenchOptions, benchOptions, runBenchmark } from '../run-benchmark.ts'
import type { FillOptions } from './bench-nodes.ts'
import { dataJobs, formatDataJobs, runDataJobs } from './data-jobs.ts'
import { formatFillReport, summarizeFills } from './report.ts'
import { runFillBenchmark, withBench } from './scenarios.ts'
import { formatWipedReport, runWipedScenarios, wipedScenarios } from './wiped-scenarios.ts'

const allScenarios = 'copy,idle,2%,20%'

export function registerFillBench(bench: Command): void {
  const command = bench
    .command('fill')
    .description('measure how fast an empty node is filled')
    .addOption(
      new Option('--scenarios <list>', 'what to measure; a percentage is a share of stale rows')
        .argParser(parseNames)
        .default(parseNames(allScenarios), allScenarios)
    )
    .addOption(
      new Option('--wiped [scenarios...]', 'instead, wipe one node of three, and clone or fill it')
        .choices(wipedScenarios)
        .conflicts(['scenarios', 'runs', 'cold', 'verify'])
    )
    .option('--keys <n>', 'keys on the source', wholeNumber(100, 1e9), 3_000_000)
    .option('--runs <n>', 'runs of each scenario', wholeNumber(1, 100), 1)
    .option('--load-seconds <n>', 'seconds of load before a clone', wholeNumber(1, 3600), 20)
    .option('--keep <dir>', 'keep the loaded source in this directory, or reuse it from there')
    .option('--cold', "evict the source's tables from the page cache every second")
    .option('--verify', 'recompute the trees from the rows after each scenario')
  addBenchOptions(command, { valueBytes: 1024, connections: 16 }).action(() => {
    const options = benchOptions<FillOptions>(command)
    return runBenchmark(command, options, async (watcher) => {
      if (options.wiped) {
        const scenarios = options.wiped === true ? wipedScenarios : options.wiped
        const reports = await withBench({ ...options, scenarios }, watcher, runWipedScenarios)
        return { report: { reports }, text: formatWipedReport(reports), errors: {} }
      }
      const report = summarizeFills(await runFillBenchmark(options, watcher))
      return { report, text: formatFillReport(report), errors: {} }
    })
  })
}

export function registerJobsBench(bench: Command): void {
  const command = bench
    .command('jobs')
    .description('time each job that moves a whole data set, on three nodes with full leaves')
    .addOption(
      new Option('--scenarios <jobs...>', 'what to measure').choices(dataJobs).default(dataJobs)
    )
    .option('--keys <n>', 'keys on each node', wholeNumber(100, 1e9), 3_200_000)
    .option('--keep <dir>', 'keep the loaded nodes in this directory, or reuse them from there')
  addBenchOptions(command, { valueBytes: 1024, connections: 16 }).action(() => {
    const options = benchOptions<FillOptions>(command)
    return runBenchmark(command, options, async (watcher) => {
      const reports = await withBench(options, watcher, runDataJobs)
      return { report: { reports }, text: formatDataJobs(options, reports), errors: {} }
    })
  })
}

function parseNames(text: string): string[] {
  const names = text.split(',').map((name) => name.trim())
  const wrong = names.find((name) => !/^(copy|idle|([1-9][0-9]?|100)%)$/.test(name))
  if (wrong === undefined) return [...new Set(names)]
  const expected = 'copy, idle, or a percentage such as 2%'
  throw new InvalidArgumentError(`A scenario is ${expected}, not: ${wrong}.`)
}
