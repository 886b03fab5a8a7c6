import { type ChildProcessByStdio, spawn } from 'node:child_process'
import type { Readable, Writable } from 'node:stream'
import { program } from './program.ts'

export interface CommandRun {
  readonly exitCode: number | NodeJS.Signals
  readonly stdout: Buffer
  readonly stderr: string
}

export interface RunOptions {
  readonly env?: Readonly<Record<string, string>>
  readonly stdin?: Buffer
  /** Another build to run. */
  readonly program?: string
}

/** Starts `anneal` with piped streams and a minimal environment plus `env`. */
export function spawnAnneal(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
  file = program,
  launcher: readonly string[] = []
): ChildProcessByStdio<Writable, Readable, Readable> {
  const [command = '', ...rest] = [...launcher, process.execPath, file, ...args]
  return spawn(command, rest, {
    env: { PATH: process.env['PATH'], ...env },
    stdio: ['pipe', 'pipe', 'pipe']
  })
}

/** Runs one command to its end. */
export function runAnneal(
  args: readonly string[],
  { env = {}, stdin, program: file }: RunOptions = {}
): Promise<CommandRun> {
  const child = spawnAnneal(args, env, file)
  const stdout: Buffer[] = []
  let stderr = ''
  child.stdout.on('data', (chunk: Buffer) => stdout.push(chunk))
  child.stderr.on('data', (chunk: Buffer) => {
    stderr += chunk.toString()
  })
  child.stdin.on('error', () => {})
  child.stdin.end(stdin)
  return new Promise((resolve, reject) => {
    child.once('error', reject)
    child.once('close', (code, signal) =>
      resolve({ exitCode: signal ?? code ?? -1, stdout: Buffer.concat(stdout), stderr })
    )
  })
}
