import type { Command } from 'commander'
import { addCommand } from '../../../cli/common/command.ts'
import { wholeNumber } from '../../../cli/common/options.ts'
import type { Terminal } from '../../../cli/common/terminal.ts'
import { addBenchOptions, benchOptions, listOf, runBenchmark, seconds } from '../run-benchmark.ts'
import { runCompareBenchmark } from './compare.ts'
import { errorsOf, formatCompareReport } from './report.ts'
import { type CompareOptions, comparedWorkloads } from './store.ts'

export function registerCompareBench(bench: Command, terminal: Terminal): void {
  const command = addCommand(bench, 'compare', {
    summary: 'measure Anneal, etcd and Valkey in turns',
    details:
      'Each store runs as three processes that sync their writes. etcd and Valkey also need Go, which builds their load ' +
      'generator. A store whose programs are missing is skipped.',
    examples: [
      'bench compare',
      'bench compare --keys 1000000 --value-bytes 1024 --workloads put,get --json'
    ]
  })
    .option('--etcd <program>', 'the etcd server', 'etcd')
    .option('--valkey <program>', 'the Valkey server', 'valkey-server')
    .option(
      '--workloads <list>',
      `any of ${comparedWorkloads.join(', ')}`,
      listOf(comparedWorkloads),
      [...comparedWorkloads]
    )
    .option('--keys <n>', 'keys in each store', wholeNumber(1, 1e9), 100_000)
    .option('--turns <n>', 'runs of each store and workload', wholeNumber(1, 1000), 3)
    .option('--seconds <n>', 'the length of a run', seconds(0.1), 5)
    .option('--warmup-seconds <n>', 'unmeasured load before the first run', seconds(0), 5)
  // etcd always syncs its writes, so no other durability is comparable.
  addBenchOptions(command, ['fsync']).action(() => {
    const options = benchOptions<CompareOptions>(command)
    return runBenchmark(command, terminal, options, async (generator, watcher) => {
      const report = await runCompareBenchmark(options, generator, watcher)
      return { report, text: formatCompareReport(report), errors: errorsOf(report) }
    })
  })
}
