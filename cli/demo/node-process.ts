import { type ChildProcess, spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { AnnealClient } from '../../client/index.ts'
import { notReady } from '../../core/errors.ts'
import { packageRoot } from '../../server/process/package-root.ts'
import { waitFor } from '../common/wait-for.ts'

export const annealProgram = join(packageRoot, 'bin', 'anneal.js')

const outputCharsMax = 2000
/** Longer than `http.drainMs`, so that only a hung node is killed. */
const stopTimeoutMs = 10_000

export interface NodeProcessOptions {
  /** The file that runs as `node PROGRAM start …`. */
  readonly program: string
  /** The flags of `anneal start`, by name. */
  readonly flags: Readonly<Record<'id' | 'data' | 'http' | 'peer' | 'seeds', string>>
  /** Further settings, as after `--set`. */
  readonly settings?: readonly string[]
  readonly env: NodeJS.ProcessEnv
  /** A command that replaces itself with the command in its further arguments. */
  readonly launcher?: readonly string[]
  /** Receives each line of output. Without it, errors quote the last lines. */
  readonly onLine?: (line: string) => void
  /** Called if the process ends without `stop`. */
  readonly onCrash?: (how: string) => void
}

/** A restartable node in a child process. It stops when this process ends, even by SIGKILL. */
export class NodeProcess {
  readonly id: string
  readonly url: string
  readonly client: AnnealClient
  readonly options: NodeProcessOptions
  #child: ChildProcess | undefined
  #exited = Promise.resolve()
  /** How the process ended; null while it runs. */
  #ending: string | null = 'was not started'
  #output = ''

  constructor(options: NodeProcessOptions) {
    this.id = options.flags.id
    this.url = `http://${options.flags.http}`
    this.client = new AnnealClient({ nodes: [this.url], ringAware: false })
    this.options = options
  }

  get pid(): number {
    return this.#child?.pid ?? 0
  }

  get isRunning(): boolean {
    return this.#ending === null
  }

  /** Starts the process and waits until the node is ready. */
  async start(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    this.#spawn()
    await waitFor(`node ${this.id} to become ready`, signal, async () => {
      this.assertRunning()
      const timeout = { signal: AbortSignal.timeout(1000) }
      const response = await fetch(`${this.url}/readyz`, timeout).catch(() => null)
      return response?.status === 200
    })
  }

  assertRunning(): void {
    if (this.isRunning) return
    const output = this.#output === '' ? '' : `; its last output:${this.#output}`
    throw notReady(`node ${this.id} ${this.#ending}${output}`)
  }

  /** Sends the signal at once and waits for the process to end. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.#child?.kill(signal)
    const force = setTimeout(() => this.#child?.kill('SIGKILL'), stopTimeoutMs)
    await this.#exited
    clearTimeout(force)
  }

  #spawn(): void {
    const { program, flags, settings = [], env, launcher = [], onLine, onCrash } = this.options
    const args = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value])
    args.push(...settings.map((setting) => `--set=${setting}`))
    const [command = '', ...rest] = [...launcher, process.execPath, program, 'start', ...args]
    const child = spawn(command, rest, {
      env: { ...env, ANNEAL_PARENT_PIPE: '1' }
    })
    const remember = (line: string) => {
      this.#output = `${this.#output}\n${line}`.slice(-outputCharsMax)
    }
    for (const input of [child.stdout, child.stderr]) {
      createInterface({ input }).on('line', onLine ?? remember)
    }
    this.#child = child
    this.#ending = null
    this.#exited = new Promise<string>((resolve) => {
      child.once('error', (error) => resolve(`could not be started: ${error.message}`))
      child.once('close', (code, signal) => resolve(`ended with ${signal ?? `exit code ${code}`}`))
    }).then((how) => {
      this.#ending = how
      if (!child.killed) onCrash?.(how)
    })
  }
}
