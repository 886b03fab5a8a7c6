import type { Command } from 'commander'
import { listOf, secondsFrom, wholeNumber } from '../../../cli/common/options.ts'
import { addBenchOptions, benchOptions, runBenchmark } from '../run-benchmark.ts'
import { runCompareBenchmark } from './compare.ts'
import { errorsOf, formatCompareReport } from './report.ts'
import { batchKeys, type CompareOptions, comparedWorkloads } from './store.ts'

export function registerCompareBench(bench: Command): void {
  const command = bench
    .command('compare')
    .description('measure Anneal, etcd, Valkey and Cassandra in turns')
    .option('--etcd <program>', 'the etcd server', 'etcd')
    .option('--valkey <program>', 'the Valkey server', 'valkey-server')
    .option('--jars <dir>', 'the jar files of Cassandra 5; without them, it is not measured')
    .option('--cassandra-yaml <json>', 'further settings of Cassandra', (text) => JSON.parse(text))
    .option('--jvm-warmup-seconds <n>', 'unmeasured load for Cassandra alone', secondsFrom(0), 600)
    .option(
      '--workloads <list>',
      `any of ${comparedWorkloads.join(', ')}`,
      listOf(comparedWorkloads),
      [...comparedWorkloads]
    )
    .option('--keys <n>', 'keys in each store', wholeNumber(batchKeys, 1e9), 100_000)
    .option('--turns <n>', 'runs of each store and workload', wholeNumber(1, 1000), 3)
    .option('--seconds <n>', 'the length of a run', secondsFrom(0.1), 5)
    .option('--warmup-seconds <n>', 'unmeasured load before the first run', secondsFrom(0), 5)
  addBenchOptions(command).action(() => {
    const options = benchOptions<CompareOptions>(command)
    return runBenchmark(command, options, async (watcher) => {
      const report = await runCompareBenchmark(options, watcher)
      return { report, text: formatCompareReport(report), errors: errorsOf(report) }
    })
  })
}
