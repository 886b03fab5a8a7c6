import type { Command } from 'commander'
import { listOf, secondsFrom, wholeNumber } from '../../../cli/common/options.ts'
import { mebi } from '../../../core/limits.ts'
import { row, spread } from '../figures.ts'
import { addErrors } from '../measure-run.ts'
import { benchOptions, runBenchmark } from '../run-benchmark.ts'
import {
  type LongOptions,
  type LongReport,
  type LongRun,
  longLoads,
  runLongBenchmark
} from './long.ts'

export function registerLongBench(bench: Command): void {
  const sizes = (text: string) => text.split(',').map(wholeNumber(1, 8 * mebi))
  const command = bench
    .command('long')
    .description('put large values for minutes, beside a baseline and etcd')
    .option('--baseline <program>', 'also measure the bin/anneal.js of another checkout')
    .option('--etcd <program>', 'the etcd server', 'etcd')
    .option('--no-etcd', 'leave out etcd')
    .option('--loads <list>', `any of ${longLoads.join(', ')}`, listOf(longLoads), [...longLoads])
    .option('--sizes <list>', 'the sizes of the values, in bytes', sizes, [16_384, 100_000, 1e6])
    .option('--seconds <n>', 'the length of a load', secondsFrom(0.2), 120)
    .option('--turns <n>', 'runs of each store and load', wholeNumber(1, 1000), 1)
    .option('--connections <n>', 'requests in flight', wholeNumber(1, 1000), 16)
    .option('--data <dir>', 'a directory on the disk to measure (default: the temporary directory)')
    .option('--json', 'print one JSON document')
  command.action(() => {
    const options = benchOptions<LongOptions>(command)
    return runBenchmark(command, options, async (watcher) => {
      const reports = await runLongBenchmark(options, watcher)
      const errors = addErrors(reports.flatMap(({ runs }) => Object.values(runs).flat()))
      return { report: { reports }, text: reports.map(format).join('\n'), errors }
    })
  })
}

function format({ load, valueBytes, runs }: LongReport): string {
  const head = [
    'MB/s',
    'Anneal ÷ this',
    'written',
    'p99 ms',
    'put MB',
    'directory MB',
    'memory MiB'
  ]
  const lines = Object.entries(runs).map(([name, own]) => {
    const median = (of: (run: LongRun, turn: number) => number) => spread(own.map(of))?.median ?? 0
    const ratio = median(
      (run, turn) => (runs['Anneal']?.[turn]?.bytesPerSecond ?? 0) / run.bytesPerSecond
    )
    return row(name, [
      median((run) => run.bytesPerSecond / 1e6).toFixed(1),
      ratio.toFixed(2),
      median((run) => run.writtenPerByte).toFixed(2),
      median((run) => run.p99Ms),
      median((run) => run.putBytes / 1e6),
      median((run) => run.directoryBytes / 1e6),
      median((run) => run.anonymousBytes / mebi)
    ])
  })
  return row(`${load}, ${valueBytes} bytes`, head) + lines.join('')
}
