import { Readable } from 'node:stream'
import type { ExitCode } from '../../cli/common/exit.ts'
import type { Terminal } from '../../cli/common/terminal.ts'
import { runCommand } from '../../cli/main.ts'

export interface Outcome {
  readonly exitCode: ExitCode
  readonly stdout: string
  readonly stderr: string
}

export interface Surroundings {
  /** What the user types on a terminal. */
  readonly typed?: string
  readonly env?: Record<string, string>
  readonly stdin?: string | null
  readonly isInteractive?: boolean
  readonly stderrIsInteractive?: boolean
}

/** Runs a command line in this process. `stdin: null` makes stdin a terminal without input. */
export async function run(args: readonly string[], around: Surroundings = {}): Promise<Outcome> {
  const out: string[] = []
  const err: string[] = []
  const terminal: Terminal = {
    env: around.env ?? {},
    isInteractive: around.isInteractive ?? false,
    stdinIsInteractive: around.stdin === null || around.typed !== undefined,
    stderrIsInteractive: around.stderrIsInteractive ?? false,
    columns: 80,
    out: (data) => {
      out.push(typeof data === 'string' ? data : Buffer.from(data).toString('latin1'))
      return Promise.resolve()
    },
    err: (text) => err.push(text),
    isOutClosed: () => false,
    stdin: () => Readable.from([Buffer.from(around.stdin ?? around.typed ?? '')])
  }
  const exitCode = await runCommand(args, terminal)
  return { exitCode, stdout: out.join(''), stderr: err.join('') }
}
