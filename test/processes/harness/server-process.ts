import type { ChildProcess } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { withSecretsAsVariables } from '../../support/secret-settings.ts'
import { program } from './program.ts'
import { spawnAnneal } from './run-anneal.ts'

const pollMs = 50
const lastLinesShown = 20
/** A busy machine can be ten times slower than an idle one. */
const waitSeconds = 120
const lethalSignals: readonly NodeJS.Signals[] = ['SIGKILL', 'SIGTERM']

/** A log line. One that is not JSON has only `msg`. */
export interface LogLine {
  readonly level?: string
  readonly msg: string
  readonly [field: string]: unknown
}

export interface ServerSettings {
  readonly id: string
  readonly data: string
  /** host:port */
  readonly http: string
  readonly peer: string
  /** The address that the other nodes connect to. Default: `peer`. */
  readonly advertisePeer?: string | undefined
  readonly redis?: string | undefined
  readonly seeds: readonly string[]
  /** As after `--set`: `limits.maxInFlightRequests=8`. A secret is passed as a variable instead. */
  readonly set?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** A command that runs Node.js, such as `ip netns exec NAME`. It must `exec` it, so that signals reach the node. */
  readonly launcher?: readonly string[]
}

/** How a process ended: an exit code, or the signal that ended it. */
export type Ending = number | NodeJS.Signals

/** One real `anneal start` process. It can be ended in any way and started again with the same settings. */
export class ServerProcess {
  readonly settings: ServerSettings
  /** Everything that was logged since the process was first started. */
  readonly log: LogLine[] = []
  /** The program for the next start. */
  program: string
  /** The file that the next start gets as `--config`. */
  configFile: string | null = null
  /** Whether the present fault allows the process to exit by itself. */
  mayEnd = false
  /** The exits that neither a signal of the test nor `mayEnd` explains, each with the end of the log. */
  readonly unexpectedEndings: string[] = []
  #wasToldToEnd = false
  #child: ChildProcess | null = null
  #ended: Promise<Ending> = Promise.resolve(0)
  #ending: Ending | null = 0

  constructor(settings: ServerSettings, file = program) {
    this.settings = settings
    this.program = file
  }

  get id(): string {
    return this.settings.id
  }

  get url(): string {
    return `http://${this.settings.http}`
  }

  get pid(): number {
    return this.#child?.pid ?? 0
  }

  get isRunning(): boolean {
    return this.#ending === null
  }

  /** Resolves when the process that was started last is gone. */
  get ended(): Promise<Ending> {
    return this.#ended
  }

  /** Starts the process and does not wait for anything. `set` adds to the settings, this time only. */
  spawn(set: readonly string[] = []): void {
    const { id, data, http, peer, advertisePeer, redis, seeds } = this.settings
    const flags = Object.entries({
      id,
      data,
      http,
      peer,
      ...(seeds.length > 0 && { seeds: seeds.join(',') }),
      ...(this.configFile !== null && { config: this.configFile }),
      ...(redis && { redis })
    })
    const args = flags.flatMap(([name, value]) => [`--${name}`, value])
    const advertised = advertisePeer === undefined ? [] : [`node.advertisePeer=${advertisePeer}`]
    const all = [...advertised, ...(this.settings.set ?? []), ...set]
    const { set: plain, env: secrets } = withSecretsAsVariables(all)
    const sets = plain.flatMap((setting) => ['--set', setting])
    // The pipe stops the node if the test dies. The long timeout allows for a busy machine.
    const env = { ANNEAL_PARENT_PIPE: '1', ANNEAL_HTTP__DEFAULT_TIMEOUT_MS: '30000' }
    const child = this.launch(['start', ...args, ...sets], {
      ...env,
      ...secrets,
      ...this.settings.env
    })
    this.#child = child
    this.#ending = null
    this.#wasToldToEnd = false
    child.stdin?.on('error', () => {})
    this.#ended = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        this.#ending = signal ?? code ?? -1
        if (!this.#wasToldToEnd && !this.mayEnd) {
          const report = `${this.id} ended by itself (${this.#ending})\n${this.lastLines()}`
          this.unexpectedEndings.push(report)
        }
        resolve(this.#ending)
      })
    })
  }

  /** Creates the process, and collects its output in `log`. */
  protected launch(args: readonly string[], env: Readonly<Record<string, string>>): ChildProcess {
    const child = spawnAnneal(args, env, this.program, this.settings.launcher)
    for (const stream of [child.stdout, child.stderr]) {
      createInterface({ input: stream }).on('line', (line) => this.log.push(parseLine(line)))
    }
    return child
  }

  /** Starts the process and resolves once it says that it is ready. */
  async start(set: readonly string[] = []): Promise<void> {
    this.spawn(set)
    await this.waitReady()
  }

  /** Rejects with the log's tail if the process exits or is not ready within two minutes. */
  async waitReady(): Promise<void> {
    await this.until('is ready', () => this.isReady())
  }

  async isReady(): Promise<boolean> {
    return (await this.readiness()) === 200
  }

  /** The status of /readyz, or 0 if there is no response. */
  async readiness(): Promise<number> {
    try {
      const answer = await fetch(`${this.url}/readyz`, { signal: AbortSignal.timeout(5000) })
      await answer.body?.cancel()
      return answer.status
    } catch {
      return 0
    }
  }

  /** Polls until `condition` holds. Rejects if the process exits or on timeout. */
  async until(
    what: string,
    condition: () => boolean | Promise<boolean>,
    seconds = waitSeconds
  ): Promise<void> {
    const deadline = performance.now() + seconds * 1000
    while (!(await condition())) {
      if (this.#ending !== null) {
        throw new Error(`${this.id} ended (${this.#ending}) before it ${what}\n${this.lastLines()}`)
      }
      if (performance.now() > deadline) {
        throw new Error(`after ${seconds} s ${this.id} still not ${what}\n${this.lastLines()}`)
      }
      await sleep(pollMs)
    }
  }

  /** Resolves with the first line that matches, from `from` on. */
  async logged(pattern: RegExp, from = 0, seconds = waitSeconds): Promise<LogLine> {
    const find = () => this.log.slice(from).find(({ msg }) => pattern.test(msg))
    await this.until(`logged ${pattern}`, () => find() !== undefined, seconds)
    return find() ?? { msg: '' }
  }

  /** Leaves the output unread until the process has exited, as a stalled log collector does. */
  stopReading(): void {
    this.#child?.stdout?.pause()
    this.#child?.stderr?.pause()
  }

  signal(signal: NodeJS.Signals): void {
    if (lethalSignals.includes(signal)) this.#wasToldToEnd = true
    if (this.isRunning) this.#child?.kill(signal)
  }

  /** Pauses the process, and resolves once none of its threads is in a system call. Needs Linux. */
  async freeze(): Promise<void> {
    this.signal('SIGSTOP')
    const threads = `/proc/${this.pid}/task`
    // The state follows the thread's name, which is in brackets and may contain any character.
    const isStopped = (thread: string) =>
      /\) T [^)]*$/.test(readFileSync(`${threads}/${thread}/stat`, 'utf8'))
    await this.until('is frozen', () => readdirSync(threads).every(isStopped))
  }

  /** Sends a signal and resolves with how the process ended. */
  async end(signal: NodeJS.Signals): Promise<Ending> {
    this.signal(signal)
    return this.#ended
  }

  lastLines(): string {
    const lines = this.log.slice(-lastLinesShown).map((line) => JSON.stringify(line))
    return `the last that ${this.id} logged:\n${lines.join('\n')}`
  }
}

function parseLine(line: string): LogLine {
  try {
    const parsed: unknown = JSON.parse(line)
    if (typeof parsed === 'object' && parsed !== null) return { msg: '', ...parsed }
  } catch {
    // A failed start prints plain text.
  }
  return { msg: line }
}
