import { writeFile } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import type { Command } from 'commander'
import { listOf, wholeNumber } from '../../../cli/common/options.ts'
import { markdownTable } from '../../support/markdown-table.ts'
import { showNumber } from '../figures.ts'
import { benchOptions, runBenchmark } from '../run-benchmark.ts'
import { drawGoodput } from './goodput-chart.ts'
import {
  loadKinds,
  measureOverload,
  type OverloadOptions,
  type OverloadReport
} from './overload.ts'

export function registerOverloadBench(bench: Command): void {
  const seconds = wholeNumber(2, 3600)
  const command = bench
    .command('overload')
    .description('measure Anneal and etcd with clients that give up; needs Linux and two cores')
    .option('--kinds <list>', `any of ${loadKinds.join(', ')}`, listOf(loadKinds), [...loadKinds])
    .option('--capacity <n>', 'skip the search, and assume this rate', wholeNumber(2, 1e6))
    .option('--baseline <program>', 'also measure the bin/anneal.js of another checkout')
    .option('--etcd <program>', 'the etcd server', 'etcd')
    .option('--keys <n>', 'keys of each kind', wholeNumber(1, 1e9), 10_000)
    .option(
      '--runs <n>',
      'how often each kind is measured; the chart has the last run',
      wholeNumber(1, 100),
      1
    )
    .option('--warmup-seconds <n>', 'unmeasured load for each store', seconds, 60)
    .option('--step-seconds <n>', 'the length of a step of the search', seconds, 4)
    .option('--overload-seconds <n>', 'the time at twice the capacity', seconds, 20)
    .option('--recovery-seconds <n>', 'how long each recovery is observed', seconds, 8)
    .option('--chart <file>', 'write an SVG chart of the goodput against the offered load')
    .option('--data <dir>', 'a directory on the disk to measure (default: the temporary directory)')
    .option('--json', 'print one JSON document')
  command.action(() => {
    if (availableParallelism() < 2) command.error('error: this benchmark needs two cores')
    const options = benchOptions<OverloadOptions>(command)
    return runBenchmark(command, options, async (watcher) => {
      const reports = await measureOverload(options, watcher)
      const latest = [...new Map(reports.map((report) => [report.name, report])).values()]
      if (options.chart !== undefined) await writeFile(options.chart, drawGoodput(latest))
      // Failed requests are a result of this benchmark, so they do not fail the run.
      return { report: { reports }, text: formatReports(reports), errors: {} }
    })
  })
}

function formatReports(reports: readonly OverloadReport[]): string {
  const head = [
    'store',
    'capacity',
    'goodput at twice that',
    'recovery from that, s',
    'from a pause of one node, s',
    'of all nodes, s'
  ]
  const rows = reports.map(({ name, capacity, overload, pauseOne, pauseAll }) => [
    name,
    showNumber(capacity),
    showNumber(overload.goodput),
    ...[overload, pauseOne, pauseAll].map(({ recoverySeconds }) => `${recoverySeconds ?? 'none'}`)
  ])
  const note = "Rates are requests a second. etcd's own client always keeps its connections."
  return `${markdownTable(head, rows)}\n\n${note}\n`
}
