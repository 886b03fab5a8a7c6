import { type ChildProcess, fork } from 'node:child_process'
import { join } from 'node:path'
import type { Log } from '../../core/ports.ts'
import type { SettingsInForce } from '../config/settings-loader.ts'
import { type NodeStart, supervisedVariable } from '../process/node-thread.ts'
import { descriptors } from '../process/output.ts'
import { packageRoot } from '../process/package-root.ts'
import {
  type Assignment,
  heartbeatMs,
  missedHeartbeatsMax,
  type ProcessReport,
  type SiblingCall,
  type ToProcess,
  type ToSupervisor
} from '../process/supervisor-link.ts'
import { activityOf, Watchdog } from './watchdog.ts'

/** How a process has ended: its exit code, or the signal that ended it. */
export type Ending = number | NodeJS.Signals

export interface ChildEvents {
  readonly log: Log
  readonly settings: SettingsInForce
  readonly onErrorOutput: (text: string) => void

  onReport(child: Child): void
  onCall(child: Child, call: SiblingCall): void

  onExit(child: Child, ending: Ending): void
}

const backoffMs = { first: 100, max: 10_000 }
/** A process that has run for this long starts again with the first backoff. */
const stableMs = 60_000
/** The time limit of a call. It is longer than the watchdog needs to kill a frozen process. */
const callTimeoutMs = (missedHeartbeatsMax + 5) * heartbeatMs

/** One member of a host, and the process that currently runs it. */
export class Child {
  readonly id: string
  readonly data: string
  /** The latest report of the running process. Null until it serves. */
  report: ProcessReport | null = null
  /** Whether any process of this member has come as far as serving. */
  hasServed = false
  readonly #assignment: Assignment
  readonly #events: ChildEvents
  readonly #calls = new Map<number, (results: readonly unknown[]) => void>()
  readonly #watchdog = new Watchdog()
  #process: ChildProcess | null = null
  #restart: NodeJS.Timeout | undefined
  #checks: NodeJS.Timeout | undefined
  #isStopping = false
  #hasExited = false
  #startedMs: number | null = null
  #backoffMs = 0
  #lastCallId = 0

  constructor(assignment: Assignment, events: ChildEvents) {
    this.id = assignment.config.node.id
    this.data = assignment.config.node.data
    this.#assignment = assignment
    this.#events = events
  }

  get pid(): number | undefined {
    return this.#process?.pid
  }

  /** Whether a process of this member has exited, and none has ever served. */
  get cannotStart(): boolean {
    return this.#hasExited && !this.hasServed
  }

  get isRunning(): boolean {
    return this.#process !== null
  }

  get wasStarted(): boolean {
    return this.#startedMs !== null
  }

  start(): void {
    this.#startedMs = performance.now()
    // The id only labels the process in `ps`. The settings travel over the channel.
    const child = fork(join(packageRoot, 'bin', 'anneal.js'), ['start', '--id', this.id], {
      env: { ...process.env, [supervisedVariable]: '1', ANNEAL_PARENT_PIPE: '' },
      // A process that inherits a socket as its descriptor 1 or 2 makes it block, for its siblings too, when it starts and
      // when it exits. The log therefore becomes `descriptors.supervisedLog`, and errors pass through the supervisor.
      stdio: ['ignore', 'ignore', 'pipe', 'ipc', descriptors.log],
      serialization: 'advanced'
    })
    child.stderr?.setEncoding('utf8').on('data', this.#events.onErrorOutput)
    this.#process = child
    this.#watchdog.reset()
    this.#checks = setInterval(() => this.#checkHeartbeat(), heartbeatMs)
    child.on('message', (message: ToSupervisor) => {
      if (this.#process === child) this.#receive(message)
    })
    child.once('exit', (code, signal) => this.#onExit(signal ?? code ?? 1))
    // A process that could not be spawned has no exit. Other errors concern a process that is about to exit.
    child.on('error', () => child.pid === undefined && this.#onExit(1))
    const assignment = this.#assignment
    this.send({ config: assignment.config, settings: this.#events.settings, assignment })
    this.#events.log.info({ member: this.id, pid: child.pid }, 'started a process')
  }

  /** Starts the process again after a delay that doubles with each early exit. Returns the delay in milliseconds. */
  restartLater(): number {
    if (performance.now() - (this.#startedMs ?? 0) >= stableMs) this.#backoffMs = 0
    this.#backoffMs = Math.min(Math.max(2 * this.#backoffMs, backoffMs.first), backoffMs.max)
    this.#restart = setTimeout(() => this.start(), this.#backoffMs)
    return this.#backoffMs
  }

  signal(signal: NodeJS.Signals): void {
    this.#process?.kill(signal)
  }

  /** Lets the process drain and exit, and cancels a pending restart. */
  stop(): void {
    this.#isStopping = true
    clearTimeout(this.#restart)
    this.signal('SIGTERM')
  }

  send(message: NodeStart | SettingsInForce | ToProcess): void {
    if (this.#process?.connected) this.#process.send(message)
  }

  /** Resolves with the result of the call, or with nothing if the process does not answer. */
  call(call: SiblingCall): Promise<readonly unknown[]> {
    if (this.report === null) return Promise.resolve([])
    const id = ++this.#lastCallId
    return new Promise((resolve) => {
      const finish = (results: readonly unknown[]) => {
        clearTimeout(timer)
        this.#calls.delete(id)
        resolve(results)
      }
      const timer = setTimeout(finish, callTimeoutMs, [])
      this.#calls.set(id, finish)
      this.send({ ...call, id })
    })
  }

  /**
   * Kills a process that hangs. The kernel would go on giving it connections of the shared port, and its join, leave or
   * stop would never end.
   */
  #checkHeartbeat(): void {
    const { pid, report } = this
    const isInTheWay = report?.takesClients || report?.standing === 'outside' || this.#isStopping
    if (pid === undefined || !isInTheWay || !this.#watchdog.check(() => activityOf(pid))) return
    clearInterval(this.#checks)
    this.#events.log.error({ member: this.id, pid }, 'killing a process that hangs')
    this.signal('SIGKILL')
  }

  #receive(message: ToSupervisor): void {
    this.#watchdog.reset()
    if (message.kind === 'call') this.#events.onCall(this, message)
    else if (message.kind === 'results') this.#calls.get(message.id)?.(message.results)
    else if (message.kind === 'report') {
      this.report = message
      this.hasServed = true
      this.#events.onReport(this)
    }
  }

  #onExit(ending: Ending): void {
    clearInterval(this.#checks)
    this.#hasExited = true
    this.#process = null
    this.report = null
    for (const finish of this.#calls.values()) finish([])
    this.#events.onExit(this, ending)
  }
}
