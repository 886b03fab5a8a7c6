import type { Command } from 'commander'
import { addCommand } from '../../common/command.ts'
import { wholeNumber } from '../../common/options.ts'
import type { Terminal } from '../../common/terminal.ts'
import { addErrors } from '../generator/statistics.ts'
import { formatSecurityReport, runSecurityBenchmark, type SecurityOptions } from '../security.ts'
import { addBenchOptions, benchOptions, runBenchmark } from './run-benchmark.ts'

export function registerSecurityBench(bench: Command, terminal: Terminal): void {
  const command = addCommand(bench, 'security', {
    summary: 'measure what TLS and tokens cost',
    details: 'An open and a secured cluster get the same load in turns, over kept connections.',
    examples: ['bench security', 'bench security --durability os --turns 30']
  })
    .option('--keys <n>', 'keys in each cluster', wholeNumber(1, 1e9), 20_000)
    .option('--turns <n>', 'runs of each cluster and workload', wholeNumber(1, 1000), 14)
    .option('--seconds <n>', 'the length of a run', wholeNumber(1, 3600), 1)
    .option('--warmup-seconds <n>', 'load before the first run', wholeNumber(0, 3600), 6)
  addBenchOptions(command).action(() => {
    const options = benchOptions<SecurityOptions>(command)
    return runBenchmark(command, terminal, options, async (generator, watcher) => {
      const reports = await runSecurityBenchmark(options, generator, watcher)
      const errors = addErrors(reports.flatMap(({ open, secured }) => [open, secured]))
      return { report: { reports }, text: reports.map(formatSecurityReport).join('\n'), errors }
    })
  })
}
