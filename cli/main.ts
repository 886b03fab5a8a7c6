import { CommanderError } from 'commander'
import { AnnealClientError } from '../client/index.ts'
import { markOf } from '../client/results.ts'
import { redact } from '../core/redaction.ts'
import { descriptors, openOutput } from '../server/process/output.ts'
import { type ExitCode, exitCodes, exitFor, usageExit } from './common/exit.ts'
import { processTerminal, showJson, type Terminal } from './common/terminal.ts'
import { createProgram } from './program.ts'

/** Runs a command line and sets the exit code of the process. */
export async function main(args: readonly string[]): Promise<void> {
  const terminal = processTerminal()
  // A server must be able to exit although its output is not read.
  const err = args[0] === 'start' ? openOutput(descriptors.errors) : terminal.err
  const exitCode = await runCommand(args, { ...terminal, err })
  if (exitCode !== exitCodes.ok) process.exitCode = exitCode
}

/** Runs the arguments after `anneal` and returns the exit code. */
export async function runCommand(args: readonly string[], terminal: Terminal): Promise<ExitCode> {
  let hasOutput = false
  const out: Terminal['out'] = (data) => {
    hasOutput = true
    return terminal.out(data)
  }
  try {
    // Node.js replaces invalid bytes with U+FFFD, which would make different keys equal.
    if (args.some((arg) => arg.includes('\ufffd'))) {
      throw usageExit(
        'an argument has bytes that are not UTF-8; pass binary values on stdin with -; buckets and keys must be text'
      )
    }
    const program = await createProgram({ ...terminal, out }, args[0])
    await program.parseAsync(args, { from: 'user' })
    return exitCodes.ok
  } catch (thrown) {
    const exit = exitFor(thrown)
    // Commander has written its message already.
    const isReported = thrown instanceof CommanderError || exit.message === ''
    // The output of a node ends up in its log, so secrets are removed.
    const readsSettings = args[0] === 'start' || args[0] === 'config'
    const detail = readsSettings ? redact(exit.message) : exit.message
    if (!isReported) terminal.err(`anneal: ${detail}\n`)
    const isFailure = exit.exitCode !== exitCodes.ok && exit.message !== ''
    if (isFailure && args.includes('--json') && !hasOutput) {
      const code = exit.exitCode === exitCodes.usage ? 'usage' : 'failed'
      const error =
        thrown instanceof AnnealClientError
          ? { ...thrown.problem, ...markOf(thrown.minority) }
          : { code, detail }
      await terminal.out(showJson({ error }))
    }
    return exit.exitCode
  }
}
