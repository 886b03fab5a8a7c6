import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { wholeNumber } from '../../../cli/common/options.ts'
import {
  mayCreateNamespaces,
  runInNamespaces,
  settleInNamespaces
} from '../../processes/harness/network/namespaces.ts'
import { succeeds } from '../../support/run-command.ts'
import { row } from '../figures.ts'
import { benchOptions, runBenchmark } from '../run-benchmark.ts'
import { regionNames } from './regional-cluster.ts'
import {
  type RegionsOptions,
  type RegionsReport,
  runRegionsBenchmark,
  scenarioNames
} from './scenarios.ts'

export function registerRegionsBench(bench: Command): void {
  const command = bench
    .command('regions')
    .description('measure the traffic between regions; needs Linux and root')
    .addOption(listOption('--scenarios <list>', 'what to measure', scenarioName, scenarioNames))
    .option('--regions <n>', 'the number of regions', wholeNumber(1, regionNames.length), 3)
    .option('--nodes-per-region <n>', 'the nodes in each region', wholeNumber(1, 16), 4)
    .option('--keys <n>', 'keys to write (default: by scenario)', wholeNumber(1, 1e9))
    .addOption(
      listOption(
        '--value-bytes <list>',
        'value sizes of writes',
        wholeNumber(1, 2 ** 20),
        [512, 4096]
      )
    )
    .addOption(
      listOption(
        '--round-trips-ms <list>',
        'round trips of far',
        wholeNumber(0, 2000),
        [0, 80, 250]
      )
    )
    .option('--loss-percent <n>', 'packet loss of far', wholeNumber(0, 50), 1)
    .option('--seconds <n>', 'the time to measure idle, rest and far', wholeNumber(1, 3600), 60)
    .option('--settle-seconds <n>', 'the wait before idle and rest', wholeNumber(0, 3600), 60)
    .option('--connections <n>', 'concurrent connections', wholeNumber(1, 10_000), 12)
    .option('--data <dir>', 'a directory on the disk to measure (default: the temporary directory)')
    .option('--json', 'print one JSON document')
    .option('--inside <dir>', 'set by the command itself, when it restarts in its namespaces')
  command.action(async () => {
    const { inside, ...options } = benchOptions<RegionsOptions & { inside?: string }>(command)
    if (inside === undefined) return runIsolated(command, options)
    await settleInNamespaces()
    await runBenchmark(command, options, async (watcher) => {
      const reports: RegionsReport[] = []
      await runRegionsBenchmark({ ...options, directory: inside }, watcher, (report) => {
        reports.push(report)
        if (!command.getOptionValue('json'))
          process.stdout.write(`${formatRegionsReport(report)}\n`)
      })
      return { report: { reports }, text: '', errors: {} }
    }).finally(() => process.stdin.unref())
  })
}

/** Runs this command again in namespaces of its own, so that no network device outlives it. */
async function runIsolated(command: Command, { directory }: RegionsOptions): Promise<void> {
  const obstacle = await findObstacle()
  if (obstacle !== null) {
    command.error(`error: this benchmark creates network namespaces: ${obstacle}`)
  }
  await mkdir(directory, { recursive: true })
  const data = await mkdtemp(join(directory, 'anneal-bench-'))
  const [, program = '', ...args] = process.argv
  try {
    process.exitCode = await runInNamespaces(program, [...args, '--inside', data])
  } finally {
    await rm(data, { recursive: true, force: true })
  }
}

async function findObstacle(): Promise<string | null> {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'run it as root on Linux'
  if (!(await succeeds('ip', '-V'))) return 'install iproute2'
  if (!(await succeeds('python3', '--version'))) return 'install python3'
  if (existsSync('/dev/net/tun') && (await mayCreateNamespaces())) return null
  return 'it needs unshare and /dev/net/tun; in a container, use --privileged'
}

function listOption<T>(
  flags: string,
  meaning: string,
  parse: (text: string) => T,
  all: readonly T[]
): Option {
  return new Option(flags, meaning)
    .argParser((text) => text.split(',').map(parse))
    .default(all, all.join(','))
}

function scenarioName(text: string) {
  const name = scenarioNames.find((candidate) => candidate === text)
  if (name !== undefined) return name
  throw new InvalidArgumentError(
    `It takes one or more of ${scenarioNames.join(', ')}, with commas.`
  )
}

function formatRegionsReport({ title, figures, usage }: RegionsReport): string {
  const causes = Object.entries(usage.causes).sort(([, a], [, b]) => b.bytes - a.bytes)
  const traffic = [
    row('  between regions', ['count', 'bytes']),
    row('    IP packets', [usage.packets, usage.bytes]),
    ...causes.map(([cause, { requests, bytes }]) =>
      row(`    requests: ${cause}`, [requests, bytes])
    )
  ]
  return [
    `${title}\n`,
    ...Object.entries(figures).map(([label, value]) => row(`  ${label}`, [value], 2)),
    ...(causes.length > 0 ? traffic : [])
  ].join('')
}
