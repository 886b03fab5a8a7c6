import type { Command } from 'commander'
import { addErrors } from '../../cli/bench/statistics.ts'
import { addCommand } from '../../cli/common/command.ts'
import { wholeNumber } from '../../cli/common/options.ts'
import type { Terminal } from '../../cli/common/terminal.ts'
import { type BackupOptions, formatBackupReport, runBackupBenchmark } from './backup.ts'
import { registerLoadBench } from './commands/load.ts'
import { registerYcsbBench } from './commands/ycsb.ts'
import { registerCompareBench } from './compare/command.ts'
import { type HintsOptions, runHintsBenchmark } from './hints.ts'
import { formatHintsReport } from './hints-report.ts'
import { type MembersOptions, runMembersBenchmark } from './members.ts'
import { formatMembersReport } from './members-report.ts'
import { registerRegionsBench } from './regions/command.ts'
import { registerRepairBench } from './repair/command.ts'
import { addBenchOptions, benchOptions, runBenchmark } from './run-benchmark.ts'
import { formatScaleReport, runScaleBenchmark, type ScaleOptions } from './scale.ts'
import { formatSecurityReport, runSecurityBenchmark, type SecurityOptions } from './security.ts'

export function registerBench(program: Command, terminal: Terminal): void {
  const bench = addCommand(program, 'bench', {
    summary: 'run a benchmark',
    examples: [
      'bench load',
      'bench ycsb --keys 100000,1000000',
      'bench repair --keys 100000 --runs 1',
      'bench hints'
    ]
  })
  registerLoadBench(bench, terminal)
  registerYcsbBench(bench, terminal)
  registerRepairBench(bench, terminal)
  registerHintsBench(bench, terminal)
  registerMembersBench(bench, terminal)
  registerRegionsBench(bench, terminal)
  registerBackupBench(bench, terminal)
  registerSecurityBench(bench, terminal)
  registerCompareBench(bench, terminal)
  registerScaleBench(bench, terminal)
}

function registerScaleBench(bench: Command, terminal: Terminal): void {
  const command = addCommand(bench, 'scale', {
    summary: 'measure what a request costs more members than three',
    details: 'Two clusters get the same load from the TypeScript client in turns.',
    examples: ['bench scale', 'bench scale --members 6 --connections 256']
  })
    .option('--members <n>', 'members of the larger cluster', wholeNumber(4, 100), 12)
    .option('--keys <n>', 'keys in each cluster', wholeNumber(1, 1e9), 2000)
    .option('--turns <n>', 'runs of each cluster and workload', wholeNumber(1, 1000), 6)
    .option('--seconds <n>', 'the length of a run', wholeNumber(1, 3600), 3)
    .option('--warmup-seconds <n>', 'load before the first run', wholeNumber(0, 3600), 20)
  addBenchOptions(command).action(() => {
    const options = benchOptions<ScaleOptions>(command)
    return runBenchmark(command, terminal, options, async (_generator, watcher) => {
      const reports = await runScaleBenchmark(options, watcher)
      return { report: { reports }, text: reports.map(formatScaleReport).join('\n'), errors: {} }
    })
  })
}

function registerBackupBench(bench: Command, terminal: Terminal): void {
  const command = addCommand(bench, 'backup', {
    summary: 'measure backups under load and without, and a restore',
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

function registerHintsBench(bench: Command, terminal: Terminal): void {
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

function registerMembersBench(bench: Command, terminal: Terminal): void {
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

function registerSecurityBench(bench: Command, terminal: Terminal): void {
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
