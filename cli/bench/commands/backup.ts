import type { Command } from 'commander'
import { addCommand } from '../../common/command.ts'
import { wholeNumber } from '../../common/options.ts'
import type { Terminal } from '../../common/terminal.ts'
import { type BackupOptions, formatBackupReport, runBackupBenchmark } from '../backup.ts'
import { addBenchOptions, benchOptions, runBenchmark } from './run-benchmark.ts'

export function registerBackupBench(bench: Command, terminal: Terminal): void {
  const command = addCommand(bench, 'backup', {
    summary: 'measure a first backup under load, and a second one',
    examples: ['bench backup', 'bench backup --keys 50000 --load-rate 200 --json']
  })
    .option('--keys <n>', 'keys in the cluster', wholeNumber(1, 1e9), 1_000_000)
    .option('--changes <n>', 'keys to change before the second backup', wholeNumber(1, 1e9), 1000)
    .option(
      '--load-rate <n>',
      'requests per second, half of them writes',
      wholeNumber(2, 1e6),
      1000
    )
    .option(
      '--phase-seconds <n>',
      'the time to warm up, and to measure the load alone',
      wholeNumber(1, 3600),
      20
    )
  addBenchOptions(command).action(() => {
    const options = benchOptions<BackupOptions>(command)
    return runBenchmark(command, terminal, options, async (generator, watcher) => {
      const report = await runBackupBenchmark(options, generator, watcher)
      return { report, text: formatBackupReport(report), errors: report.errors }
    })
  })
}
