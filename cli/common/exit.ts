import { CommanderError } from 'commander'
import { AnnealClientError } from '../../client/index.ts'
import { AnnealError } from '../../core/errors.ts'
import { ConfigError } from '../../server/config/config-error.ts'

export const exitCodes = { ok: 0, failed: 1, usage: 2, degraded: 3 } as const

export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes]

/** Ends a command with an exit code. The message is empty if the command has already printed the problem. */
export class CliExit extends Error {
  readonly exitCode: ExitCode

  constructor(exitCode: ExitCode, message = '') {
    super(message)
    this.name = 'CliExit'
    this.exitCode = exitCode
  }
}

/** Returns the error for a wrong command line. */
export function usageExit(message: string): CliExit {
  return new CliExit(exitCodes.usage, message)
}

/** Returns the error for a command that has failed. */
export function failedExit(message = ''): CliExit {
  return new CliExit(exitCodes.failed, message)
}

/** Whether a call may succeed if it is repeated. */
export function isTransientError(thrown: unknown): thrown is AnnealClientError {
  return thrown instanceof AnnealClientError && thrown.isTransient
}

/** Statuses of a cluster that is reachable but cannot serve the request now. */
const degradedStatuses = [503, 504, 507]
const refusedByClient = ['bad_key', 'bad_parameter']

/** Converts any error of a command into an exit code and a message. */
export function exitFor(thrown: unknown): CliExit {
  if (thrown instanceof CliExit) return thrown
  if (thrown instanceof CommanderError) {
    // Commander also throws for --help and --version, with exit code 0.
    if (thrown.exitCode === 0) return new CliExit(exitCodes.ok)
    return usageExit(thrown.message.replace(/^error: /, ''))
  }
  if (thrown instanceof ConfigError) return usageExit(thrown.message)
  if (thrown instanceof AnnealClientError) return clientExit(thrown)
  if (thrown instanceof AnnealError) return failedExit(thrown.message)
  return failedExit(thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown))
}

function clientExit({ code, status, message, mayBeApplied, minority }: AnnealClientError): CliExit {
  if (code === 'unreachable') {
    const advice = mayBeApplied
      ? 'the request may have been applied, so it was not sent to another node'
      : 'is a node running there? (--node URL or ANNEAL_NODE names others, with commas)'
    return failedExit(`${message}; ${advice}`)
  }
  const doubt = minority
    ? '; only a minority of the replicas has answered, so this may rest on an old value'
    : ''
  const problem = `${message} (${code})${doubt}`
  if (code === 'unauthenticated') {
    const advice = 'this command takes its token from ANNEAL_TOKEN or ANNEAL_TOKEN_FILE'
    return failedExit(`${problem}; ${advice}`)
  }
  if (degradedStatuses.includes(status)) return new CliExit(exitCodes.degraded, problem)
  return status === 400 || refusedByClient.includes(code) ? usageExit(problem) : failedExit(problem)
}
