import { availableParallelism, constants, cpus, release, tmpdir } from 'node:os'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { describeErrors, type ErrorCounts } from '../../cli/bench/statistics.ts'
import { CliExit, exitCodes } from '../../cli/common/exit.ts'
import { wholeNumber } from '../../cli/common/options.ts'
import { json, onStopSignal, type Terminal } from '../../cli/common/terminal.ts'
import type { Proof } from '../../cli/demo/differing-partitions.ts'
import { annealProgram } from '../../cli/demo/node-process.ts'
import { messageOf } from '../../core/errors.ts'
import { valueBytesCeiling } from '../../core/limits.ts'
import type { BackupReport } from './backup.ts'
import type { Watcher } from './cluster.ts'
import { GeneratorPool } from './generator/pool.ts'

interface Outcome {
  readonly report:
    | { readonly proof: Proof }
    | { readonly reports: readonly object[] }
    | BackupReport
  readonly text: string
  readonly errors: ErrorCounts
}

/** Adds the options that all benchmarks share. The first durability is the default. */
export function addBenchOptions(
  command: Command,
  durabilities = ['fsync', 'os'],
  valueBytes = 256
): Command {
  const durability = new Option('--durability <mode>', 'the durability of writes')
  return command
    .option('--data <dir>', 'a directory on the disk to measure (default: the temporary directory)')
    .addOption(durability.choices(durabilities).default(durabilities[0]))
    .option(
      '--value-bytes <n>',
      'the size of a value',
      wholeNumber(0, valueBytesCeiling),
      valueBytes
    )
    .option('--connections <n>', 'concurrent connections', wholeNumber(1, 10_000), 64)
    .option('--threads <n>', 'load generator threads', wholeNumber(1, 64), 1)
    .option('--seed <n>', 'the seed for keys and values', wholeNumber(0, 2 ** 31), 1)
    .option('--json', 'print one JSON document')
}

/** Returns a parser for a time in seconds, from `min` to one hour. */
export function seconds(min: number): (text: string) => number {
  return (text) => {
    const value = Number(text)
    if (text.trim() !== '' && value >= min && value <= 3600) return value
    throw new InvalidArgumentError(`It takes a number from ${min} to 3600.`)
  }
}

/** Returns a parser for a comma-separated list of these names. The result has them in this order. */
export function listOf<Name extends string>(allowed: readonly Name[]): (text: string) => Name[] {
  return (text) => {
    const names = text.split(',').map((name) => name.trim())
    const unknown = names.filter((name) => !allowed.some((one) => one === name.toLowerCase()))
    if (unknown.length === 0)
      return allowed.filter((one) => names.some((name) => one === name.toLowerCase()))
    throw new InvalidArgumentError(`It takes ${allowed.join(', ')}, not: ${unknown.join(', ')}.`)
  }
}

/** The option `--node`. It excludes the options of a cluster that the benchmark starts, among them `ownOption`. */
export function runningClusterOption(ownOption: string): Option {
  return new Option('--node <urls>', 'comma-separated nodes of a running cluster to load')
    .argParser(parseUrls)
    .conflicts(['data', 'durability', ownOption])
}

function parseUrls(text: string): string[] {
  return text.split(',').map((part) => {
    const url = URL.parse(part.trim())
    if (url !== null && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`)
      return url.origin
    throw new InvalidArgumentError('It takes URLs like http://127.0.0.1:8801, without a path.')
  })
}

/** Converts the flags of a command into the options of its benchmark. */
export function benchOptions<Options>(command: Command): Options {
  const { data = tmpdir(), json: _, ...flags } = command.opts()
  return { ...flags, directory: data, program: annealProgram } as Options
}

/** Runs a benchmark and prints its report. Throws CliExit if operations failed or the replicas differ. */
export async function runBenchmark(
  command: Command,
  terminal: Terminal,
  options: object,
  run: (generator: GeneratorPool, watcher: Watcher) => Promise<Outcome>
): Promise<void> {
  const heading = { benchmark: command.name(), startedAt: new Date(), machine: machine(), options }
  const interrupt = new AbortController()
  const { signal } = interrupt
  const progress = (step: string) => terminal.err(`${step}\n`)
  const restoreSignals = onStopSignal((name) => {
    process.exitCode = 128 + constants.signals[name]
    // A second signal skips the graceful stop. The cluster still cleans up on exit.
    if (signal.aborted) process.exit()
    progress(`interrupted by ${name}, cleaning up`)
    interrupt.abort()
  })
  const generator = new GeneratorPool(command.getOptionValue('threads'), signal)
  try {
    const { report, text, errors } = await run(generator, { progress, signal })
    await terminal.out(command.getOptionValue('json') ? json({ ...heading, ...report }) : text)
    if ('proof' in report && !report.proof.equal) throw new Error('the replicas are not equal')
    if (Object.keys(errors).length > 0)
      throw new Error(`requests failed: ${describeErrors(errors)}`)
  } catch (error) {
    if (!signal.aborted) throw new CliExit(exitCodes.failed, messageOf(error))
  } finally {
    await generator.stop()
    restoreSignals()
  }
}

function machine(): object {
  return {
    cpu: cpus()[0]?.model ?? 'unknown',
    cores: availableParallelism(),
    system: `${process.platform} ${release()}`,
    node: process.version
  }
}
