import type { Command } from 'commander'
import { addErrors } from '../../../cli/bench/statistics.ts'
import { addCommand } from '../../../cli/common/command.ts'
import { wholeNumber } from '../../../cli/common/options.ts'
import type { Terminal } from '../../../cli/common/terminal.ts'
import type { Durability } from '../cluster.ts'
import { type LoadOptions, runLoadBenchmark, type Workload } from '../load.ts'
import { formatWorkload } from '../load-report.ts'
import {
  addBenchOptions,
  benchOptions,
  listOf,
  runBenchmark,
  runningClusterOption,
  seconds
} from '../run-benchmark.ts'

interface LoadFlags extends Omit<LoadOptions, 'subject'> {
  readonly node?: string[]
  readonly durability: Durability | 'both'
  readonly directory: string
  readonly program: string
}

export function registerLoadBench(bench: Command, terminal: Terminal): void {
  const command = addCommand(bench, 'load', {
    summary: 'measure the throughput, latency and CPU time of requests',
    examples: [
      'bench load --workloads put,update --durability os --connections 16',
      'bench load --node http://127.0.0.1:8801 --seconds 10 --json'
    ]
  })
    .addOption(runningClusterOption('spread'))
    .option(
      '--workloads <list>',
      'any of put, get, update',
      listOf<Workload>(['put', 'get', 'update']),
      ['put', 'get']
    )
    .option('--runs <n>', 'runs of each workload', wholeNumber(1, 100), 3)
    .option('--seconds <n>', 'the length of a run', seconds(0.1), 5)
    .option('--warmup-seconds <n>', 'unmeasured load before the first run', seconds(0), 10)
    .option('--spread', 'connect to all nodes instead of only the first', false)
    .option('--keys <n>', 'distinct keys', wholeNumber(1, 1e9), 100_000)
  addBenchOptions(command, ['both', 'fsync', 'os']).action(() => {
    const options = loadOptions(benchOptions(command))
    return runBenchmark(command, terminal, options, async (generator, watcher) => {
      const reports = await runLoadBenchmark(options, generator, watcher)
      const text = reports.map(formatWorkload).join('\n')
      return { report: { reports }, text, errors: addErrors(reports) }
    })
  })
}

function loadOptions({ node, durability, directory, program, ...rest }: LoadFlags): LoadOptions {
  if (node !== undefined) return { ...rest, subject: { kind: 'running', urls: node } }
  const durabilities: Durability[] = durability === 'both' ? ['fsync', 'os'] : [durability]
  return { ...rest, subject: { kind: 'own', durabilities, directory, program } }
}
