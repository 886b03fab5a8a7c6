import { availableParallelism, constants, cpus, release, tmpdir } from 'node:os'
import type { Command } from 'commander'
import { describeErrors, type ErrorCounts } from '../../cli/bench/run-load.ts'
import { wholeNumber } from '../../cli/common/options.ts'
import { onStopSignal, showJson } from '../../cli/common/terminal.ts'
import { messageOf } from '../../core/errors.ts'
import { valueBytesCeiling } from '../../core/limits.ts'
import { program } from '../processes/harness/program.ts'
import type { Watcher } from './cluster.ts'
import type { Proof } from './repair/prove-equal.ts'

interface Outcome {
  readonly report: { readonly proof: Proof } | { readonly reports: readonly object[] }
  readonly text: string
  readonly errors: ErrorCounts
}

/** Adds the options that most benchmarks share. */
export function addBenchOptions(
  command: Command,
  { valueBytes, connections } = { valueBytes: 256, connections: 64 }
): Command {
  return command
    .option('--data <dir>', 'a directory on the disk to measure (default: the temporary directory)')
    .option(
      '--value-bytes <n>',
      'the size of a value',
      wholeNumber(0, valueBytesCeiling),
      valueBytes
    )
    .option('--connections <n>', 'concurrent connections', wholeNumber(1, 10_000), connections)
    .option('--json', 'print one JSON document')
}

/** Converts the flags of a command into the options of its benchmark. */
export function benchOptions<Options>(command: Command): Options {
  const { data = tmpdir(), json: _, ...flags } = command.opts()
  return { ...flags, directory: data, program } as Options
}

/** Runs a benchmark and prints its report. The exit code is 1 if operations failed or the replicas differ. */
export async function runBenchmark(
  command: Command,
  options: object,
  run: (watcher: Watcher) => Promise<Outcome>
): Promise<void> {
  const heading = { benchmark: command.name(), startedAt: new Date(), machine: machine(), options }
  const interrupt = new AbortController()
  const { signal } = interrupt
  const progress = (step: string) => void process.stderr.write(`${step}\n`)
  const restoreSignals = onStopSignal((name) => {
    process.exitCode = 128 + constants.signals[name]
    // A second signal skips the graceful stop. The cluster still cleans up on exit.
    if (signal.aborted) process.exit()
    progress(`interrupted by ${name}, cleaning up`)
    interrupt.abort()
  })
  try {
    const { report, text, errors } = await run({ progress, signal })
    process.stdout.write(
      command.getOptionValue('json') ? showJson({ ...heading, ...report }) : text
    )
    if ('proof' in report && !report.proof.equal) throw new Error('the replicas are not equal')
    if (Object.keys(errors).length > 0)
      throw new Error(`requests failed: ${describeErrors(errors)}`)
  } catch (error) {
    if (signal.aborted) return
    progress(`error: ${messageOf(error)}`)
    process.exitCode = 1
  } finally {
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
