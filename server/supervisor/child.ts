import { type ChildProcess, fork } from 'node:child_process'
import { join } from 'node:path'
import { assert } from '../../core/assert.ts'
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

/** The supervisor, as its children see it. */
export interface ChildOwner {
  readonly log: Log
  /** The settings that a new process gets. */
  readonly settings: SettingsInForce
  /** Receives what a process writes to its standard error. */
  readonly onErrorOutput: (text: string) => void
  /** Called when `child.report` has changed. */
  onReport(child: Child): void
  /** Called when a process wants all its siblings to run a call. */
  onCall(child: Child, call: SiblingCall): void
  onExit(child: Child, ending: Ending): void
}

/** The delay before the first restart, and the longest delay. */
const backoffMs = { first: 100, max: 10_000 }
/** A process that has run for this long starts again with the first backoff. */
const stableMs = 60_000
const spareHeartbeats = 5
/** The time limit of a call. It is longer than the watchdog needs to kill a frozen process. */
const callTimeoutMs = (missedHeartbeatsMax + spareHeartbeats) * heartbeatMs

/** One member of a host, and the process that currently runs it. */
export class Child {
  readonly id: string
  /** The path of the member's data directory. */
  readonly data: string
  /** The latest report of the running process. Null until it serves. */
  report: ProcessReport | null = null
  /** Whether any process of this member has come as far as serving. */
  hasServed = false
  readonly #assignment: Assignment
  readonly #owner: ChildOwner
  /** The function that ends each unanswered call, by the id of the call. */
  readonly #calls = new Map<number, (results: readonly unknown[]) => void>()
  readonly #watchdog = new Watchdog()
  #process: ChildProcess | null = null
  #restart: NodeJS.Timeout | undefined
  #checks: NodeJS.Timeout | undefined
  #isStopping = false
  #hasExited = false
  /** When the latest process was started. Null before the first. */
  #startedMs: number | null = null
  /** The delay of the next restart. */
  #backoffMs = backoffMs.first
  #lastCallId = 0

  constructor(assignment: Assignment, owner: ChildOwner) {
    this.id = assignment.config.node.id
    this.data = assignment.config.node.data
    this.#assignment = assignment
    this.#owner = owner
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

  /** Starts a process for this member, and sends it its settings. */
  start(): void {
    this.#startedMs = performance.now()
    // The id only labels the process in `ps`. The settings travel over the channel.
    const child = fork(join(packageRoot, 'bin', 'anneal.js'), ['start', '--id', this.id], {
      env: { ...process.env, [supervisedVariable]: '1', ANNEAL_PARENT_PIPE: '' },
      // Node.js switches a socket on descriptor 1 or 2 to blocking mode when it starts and when it exits. That would affect
      // all processes that share the socket. So the process gets the log as `descriptors.supervisedLog`, and its errors
      // pass through the supervisor.
      stdio: ['ignore', 'ignore', 'pipe', 'ipc', descriptors.log],
      serialization: 'advanced'
    })
    child.stderr?.setEncoding('utf8').on('data', this.#owner.onErrorOutput)
    this.#process = child
    this.#watchdog.reset()
    this.#checks = setInterval(() => this.#checkHeartbeat(), heartbeatMs)
    child.on('message', (message: ToSupervisor) => {
      if (this.#process === child) this.#receive(message)
    })
    child.once('exit', (code, signal) => this.#onExit(signal ?? code ?? 1))
    // A process that could not be spawned emits no `exit`. Other errors concern a process that is about to exit.
    child.on('error', () => {
      if (child.pid === undefined) this.#onExit(1)
    })
    const assignment = this.#assignment
    this.send({ config: assignment.config, settings: this.#owner.settings, assignment })
    this.#owner.log.info({ member: this.id, pid: child.pid }, 'started a process')
  }

  /** Starts the process again after a delay that doubles with each early exit. Returns the delay in milliseconds. */
  restartLater(): number {
    assert(this.#startedMs !== null, 'only a process that has run is restarted')
    const wasStable = performance.now() - this.#startedMs >= stableMs
    const delayMs = wasStable ? backoffMs.first : this.#backoffMs
    this.#backoffMs = Math.min(2 * delayMs, backoffMs.max)
    this.#restart = setTimeout(() => this.start(), delayMs)
    return delayMs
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

  /** Sends a message to the running process. Without one, the message is dropped. */
  send(message: NodeStart | SettingsInForce | ToProcess): void {
    if (this.#process?.connected) this.#process.send(message)
  }

  /** Runs a call in the process. Resolves with a list of its one result, or with an empty list if the process does not answer. */
  call(call: SiblingCall): Promise<readonly unknown[]> {
    if (this.report === null) return Promise.resolve([])
    const id = ++this.#lastCallId
    return new Promise((resolve) => {
      const finish = (results: readonly unknown[]) => {
        clearTimeout(timer)
        this.#calls.delete(id)
        resolve(results)
      }
      const timer = setTimeout(() => finish([]), callTimeoutMs)
      this.#calls.set(id, finish)
      this.send({ ...call, id })
    })
  }

  /**
   * Kills a process that hangs. Otherwise the kernel would go on giving it connections of the shared port, and its join,
   * leave or stop would never end.
   */
  #checkHeartbeat(): void {
    const { pid, report } = this
    const wouldBlockOthers =
      report?.takesClients || report?.standing === 'outside' || this.#isStopping
    if (pid === undefined || !wouldBlockOthers) return
    const hangs = this.#watchdog.check(() => activityOf(pid))
    if (!hangs) return
    clearInterval(this.#checks)
    this.#owner.log.error({ member: this.id, pid }, 'killing a process that hangs')
    this.signal('SIGKILL')
  }

  #receive(message: ToSupervisor): void {
    this.#watchdog.reset()
    if (message.kind === 'call') this.#owner.onCall(this, message)
    else if (message.kind === 'results') this.#calls.get(message.id)?.(message.results)
    else if (message.kind === 'report') {
      this.report = message
      this.hasServed = true
      this.#owner.onReport(this)
    }
  }

  #onExit(ending: Ending): void {
    clearInterval(this.#checks)
    this.#hasExited = true
    this.#process = null
    this.report = null
    for (const finish of this.#calls.values()) finish([])
    this.#owner.onExit(this, ending)
  }
}
