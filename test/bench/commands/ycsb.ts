import { writeFile } from 'node:fs/promises'
import type { Command } from 'commander'
import { keysMax } from '../../../cli/bench/keys.ts'
import { addErrors } from '../../../cli/bench/statistics.ts'
import { addCommand } from '../../../cli/common/command.ts'
import { wholeNumber } from '../../../cli/common/options.ts'
import type { Terminal } from '../../../cli/common/terminal.ts'
import {
  addBenchOptions,
  benchOptions,
  listOf,
  runBenchmark,
  runningClusterOption,
  seconds
} from '../run-benchmark.ts'
import { plotSizes } from '../ycsb/plot.ts'
import { formatYcsbReport } from '../ycsb/report.ts'
import {
  distributions,
  runYcsbBenchmark,
  workloadNames,
  type YcsbOptions
} from '../ycsb/run-ycsb.ts'

export function registerYcsbBench(bench: Command, terminal: Terminal): void {
  const command = addCommand(bench, 'ycsb', {
    summary: "measure YCSB's workloads while the data grows",
    details:
      'The benchmark loads keys up to each size in turn. At each size, it runs every workload at full speed for the throughput, and then at a fixed rate for the latencies.',
    examples: [
      'bench ycsb --keys 100000,1000000,4000000 --plot sizes.svg',
      'bench ycsb --node http://127.0.0.1:8801 --keys 50000 --workloads b --distributions zipfian'
    ]
  })
    .option(
      '--keys <list>',
      'the sizes of the data, in keys',
      parseSizes,
      [30_000, 100_000, 300_000]
    )
    .option('--workloads <list>', 'any of a, b, c, f', listOf(workloadNames), [...workloadNames])
    .option('--distributions <list>', 'any of uniform, zipfian, hot', listOf(distributions), [
      'uniform',
      'zipfian'
    ])
    .option('--seconds <n>', 'the length of a run', seconds(0.1), 5)
    .option('--warmup-seconds <n>', 'unmeasured load at each size', seconds(0), 5)
    .option(
      '--rate <n>',
      'operations per second for the latencies (default: half the throughput)',
      wholeNumber(1, 1e7)
    )
    .option('--nodes <n>', 'nodes to start', wholeNumber(1, 64), 3)
    .addOption(runningClusterOption('nodes'))
    .option('--plot <file>', 'write throughput and p99 against the size to an SVG file')
  addBenchOptions(command, ['fsync', 'os'], 1024).action(() => {
    const options = benchOptions<YcsbOptions & { readonly plot?: string }>(command)
    return runBenchmark(command, terminal, options, async (generator, watcher) => {
      // The plot is written before the first size too, so that a wrong path fails at once.
      const reports = await runYcsbBenchmark(options, generator, watcher, async (finished) => {
        if (options.plot !== undefined) await writeFile(options.plot, plotSizes(finished))
        // A large size may take hours, so the results so far appear with the progress.
        const isOver = finished.length === options.keys.length
        if (finished.length > 0 && !isOver) watcher.progress(formatYcsbReport(finished.slice(-1)))
      })
      const runs = reports.flatMap(({ load, workloads }) => [
        load,
        ...workloads.flatMap(({ fullSpeed, paced }) => [fullSpeed, paced])
      ])
      return { report: { reports }, text: formatYcsbReport(reports), errors: addErrors(runs) }
    })
  })
}

/** Parses numbers of keys, and returns them in rising order. */
function parseSizes(text: string): number[] {
  const sizes = text.split(',').map((size) => wholeNumber(1, keysMax)(size.trim()))
  return [...new Set(sizes)].sort((a, b) => a - b)
}
