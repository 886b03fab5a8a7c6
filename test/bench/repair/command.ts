import { type Command, InvalidArgumentError, Option } from 'commander'
import { wholeNumber } from '../../../cli/common/options.ts'
import { addBenchOptions, benchOptions, runBenchmark } from '../run-benchmark.ts'
import { type RepairOptions, runRepairBenchmark } from './repair.ts'
import { formatRepairReport, type RepairScenario } from './report.ts'

export const defaultScenarios = '0,3,1000,100000,empty'

export function registerRepairBench(bench: Command): void {
  const command = bench
    .command('repair')
    .description('measure the duration and traffic of repairs')
    .addOption(
      new Option('--scenarios <list>', 'stale keys on one replica, or `empty`')
        .argParser(parseScenarios)
        .default(parseScenarios(defaultScenarios), defaultScenarios)
    )
    .option('--keys <n>', 'keys in the cluster', wholeNumber(1, 1e9), 1_000_000)
    .option('--runs <n>', 'runs of each scenario', wholeNumber(1, 100), 3)
  addBenchOptions(command).action(() => {
    const options = benchOptions<RepairOptions>(command)
    const large = options.scenarios.find(({ stale }) => stale !== 'all' && stale > options.keys)
    if (large !== undefined) {
      command.error(`error: scenario ${large.name} exceeds --keys ${options.keys}`)
    }
    return runBenchmark(command, options, async (watcher) => {
      const report = await runRepairBenchmark(options, watcher)
      return { report, text: formatRepairReport(report), errors: {} }
    })
  })
}

export function parseScenarios(text: string): RepairScenario[] {
  return text.split(',').map((part) => {
    const name = part.trim()
    if (!/^(empty|[0-9]{1,9})$/.test(name)) {
      throw new InvalidArgumentError(`A scenario is a number of keys or \`empty\`, not: ${part}.`)
    }
    return { name, stale: name === 'empty' ? 'all' : Number(name) }
  })
}
