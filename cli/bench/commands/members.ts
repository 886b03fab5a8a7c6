import type { Command } from 'commander'
import { addCommand } from '../../common/command.ts'
import { wholeNumber } from '../../common/options.ts'
import type { Terminal } from '../../common/terminal.ts'
import { type MembersOptions, runMembersBenchmark } from '../members.ts'
import { formatMembersReport } from '../members-report.ts'
import { addBenchOptions, benchOptions, runBenchmark } from './run-benchmark.ts'

export function registerMembersBench(bench: Command, terminal: Terminal): void {
  const command = addCommand(bench, 'members', {
    summary: 'measure joins, a leave and a replacement under load',
    examples: ['bench members', 'bench members --keys 20000 --load-rate 200 --json']
  })
    .option('--keys <n>', 'keys in the cluster', wholeNumber(1, 1e9), 300_000)
    .option(
      '--load-rate <n>',
      'foreground writes per second, and as many reads',
      wholeNumber(1, 1e6),
      1000
    )
    .option(
      '--phase-seconds <n>',
      'the time to measure before each change',
      wholeNumber(1, 3600),
      20
    )
  addBenchOptions(command).action(() => {
    const options = benchOptions<MembersOptions>(command)
    return runBenchmark(command, terminal, options, async (generator, watcher) => {
      const report = await runMembersBenchmark(options, generator, watcher)
      return { report, text: formatMembersReport(report), errors: report.errors }
    })
  })
}
