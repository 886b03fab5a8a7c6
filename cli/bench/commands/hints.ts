import type { Command } from 'commander'
import { addCommand } from '../../common/command.ts'
import { wholeNumber } from '../../common/options.ts'
import type { Terminal } from '../../common/terminal.ts'
import { type HintsOptions, runHintsBenchmark } from '../hints.ts'
import { formatHintsReport } from '../hints-report.ts'
import { addBenchOptions, benchOptions, runBenchmark } from './run-benchmark.ts'

export function registerHintsBench(bench: Command, terminal: Terminal): void {
  const command = addCommand(bench, 'hints', {
    summary: 'measure hinted handoff and its effect on latency',
    examples: ['bench hints', 'bench hints --hints 10000 --phase-seconds 5 --load-rate 200 --json']
  })
    .option('--hints <n>', 'keys to write while a node is down', wholeNumber(1, 1e9), 100_000)
    .option('--load-rate <n>', 'foreground writes per second', wholeNumber(1, 1e6), 1000)
    .option('--phase-seconds <n>', 'the length of each phase', wholeNumber(1, 3600), 20)
  addBenchOptions(command).action(() => {
    const options = benchOptions<HintsOptions>(command)
    return runBenchmark(command, terminal, options, async (generator, watcher) => {
      const report = await runHintsBenchmark(options, generator, watcher)
      return { report, text: formatHintsReport(report), errors: report.errors }
    })
  })
}
