import { randomInt } from 'node:crypto'
import { matchesGlob } from 'node:path'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { secondsFrom, wholeNumber } from '../../../cli/common/options.ts'
import { mebi } from '../../../core/limits.ts'
import { python } from '../../client/run-python.ts'
import { benchOptions, runBenchmark } from '../run-benchmark.ts'
import { formatWideReport, wideErrorsOf } from './report.ts'
import { type Row, wideRows } from './rows.ts'
import { runWideBenchmark, type WideOptions } from './wide.ts'

export function registerWideBench(bench: Command): void {
  const rows = new Option('--rows <list>', 'names of rows, in which * matches any text')
  const command = bench
    .command('wide')
    .description('measure each feature through each interface, beside a baseline and etcd')
    .option('--baseline <program>', 'also measure the bin/anneal.js of another checkout')
    .option('--control', 'also measure a second copy of the baseline, which shows the noise')
    .option(
      '--allocations',
      'after the turns, count the bytes that a key allocates, by source file'
    )
    .option('--etcd <program>', 'the etcd server', 'etcd')
    .option('--no-etcd', 'leave out etcd')
    .option('--python <program>', 'a Python with the dependencies of the client', python)
    .addOption(rows.argParser(selectRows).default(wideRows, 'all'))
    .option('--sizes <list>', 'run each row with these sizes of values, in bytes', (text) =>
      text.split(',').map(wholeNumber(1, mebi))
    )
    .option(
      '--seed <n>',
      'chooses the sizes without --sizes',
      wholeNumber(0, 2 ** 32),
      randomInt(1e6)
    )
    .option('--keys <n>', 'the most keys in a data set', wholeNumber(1, 1e6), 10_000)
    .option(
      '--connections <n>',
      'requests in flight (default: 64 up to 1 KiB, else 16)',
      wholeNumber(1, 1000)
    )
    .option('--turns <n>', 'runs of each store and row', wholeNumber(1, 1000), 3)
    .option('--seconds <n>', 'the length of a run', secondsFrom(0.1), 1)
    .option('--warmup-seconds <n>', 'unmeasured load before the first run', secondsFrom(0), 1)
    .option('--data <dir>', 'a directory on the disk to measure (default: the temporary directory)')
    .option('--json', 'print one JSON document')
    .addHelpText('after', `\nRows: ${wideRows.map(({ name }) => name).join(', ')}`)
  command.action(() => {
    const options = benchOptions<WideOptions>(command)
    return runBenchmark(command, options, async (watcher) => {
      const report = await runWideBenchmark(options, watcher)
      return { report, text: formatWideReport(report), errors: wideErrorsOf(report) }
    })
  })
}

function selectRows(text: string): Row[] {
  const patterns = text.split(',')
  const unknown = patterns.find(
    (pattern) => !wideRows.some(({ name }) => matchesGlob(name, pattern))
  )
  if (unknown !== undefined)
    throw new InvalidArgumentError(`No row matches ${unknown}. --help lists the rows.`)
  return wideRows.filter(({ name }) => patterns.some((pattern) => matchesGlob(name, pattern)))
}
