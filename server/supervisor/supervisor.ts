import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { assert } from '../../core/assert.ts'
import { messageOf } from '../../core/errors.ts'
import { idsOf } from '../../core/lists.ts'
import type { SettingsInForce, SettingsLoader } from '../config/settings-loader.ts'
import { type AdjustableLog, createLog } from '../process/log.ts'
import { onParentPipeEnd } from '../process/node-thread.ts'
import { descriptors, openOutput } from '../process/output.ts'
import { claimPort } from '../process/port-claim.ts'
import type { Assignment, SiblingCall } from '../process/supervisor-link.ts'
import { Child, type ChildOwner, type Ending } from './child.ts'
import { chooseListeners } from './choose-listeners.ts'
import { foundingSettingsOf, leftMark } from './host-plan.ts'

/**
 * Runs the processes of a host until SIGTERM or SIGINT, and resolves with the exit code.
 *
 * Errors: AnnealError if another server has claimed a shared port.
 */
export async function supervise(
  assignments: readonly Assignment[],
  loader: SettingsLoader
): Promise<number> {
  const [first] = assignments
  if (first === undefined) return 0
  const { config, sharedHttp, surplus } = first
  const redis = config.redis.listen
  for (const address of [sharedHttp, redis]) if (address !== null) await claimPort(address)
  const log = createLog({
    level: config.log.level,
    pretty: config.log.pretty,
    node: config.node.id
  })
  const processes = assignments.length
  log.info({ processes, http: sharedHttp, redis: redis ?? undefined }, 'supervising')
  if (surplus.length > 0) {
    log.info({ members: surplus }, 'the surplus processes run until they have left the cluster')
  }
  const nodes = assignments.map((one) => one.config.node)
  const inForce = (host: SettingsLoader) => ({
    ...host.inForce(processes),
    ...foundingSettingsOf(host.config, nodes)
  })
  const supervisor = new Supervisor(assignments, surplus, log, inForce(loader))
  for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => supervisor.stop())
  process.on('SIGHUP', () => supervisor.reload(inForce(loader.reload())))
  const release = onParentPipeEnd(() => supervisor.stop())
  return supervisor.run().finally(release)
}

/** Starts and restarts the processes, and decides which of them take clients. It handles no client request itself. */
class Supervisor implements ChildOwner {
  readonly onErrorOutput = openOutput(descriptors.errors)
  readonly #children: Set<Child>
  /** The ids of the members beyond `node.processes`. They run until they have left the cluster. */
  readonly #surplus: readonly string[]
  readonly log: AdjustableLog
  settings: SettingsInForce
  /** The processes that have not been ready yet. A rolling restart must wait for them before it goes on to the next host. */
  readonly #starting: Set<Child>
  /** The surplus processes that have left the cluster and are draining. */
  readonly #retiring = new Set<Child>()
  readonly #ended = Promise.withResolvers<number>()
  #isStopping = false
  #exitCode = 0

  constructor(
    assignments: readonly Assignment[],
    surplus: readonly string[],
    log: AdjustableLog,
    settings: SettingsInForce
  ) {
    this.#children = new Set(assignments.map((assignment) => new Child(assignment, this)))
    this.#starting = new Set(this.#children)
    this.#surplus = surplus
    this.log = log
    this.settings = settings
  }

  /** Starts the processes. Resolves with the exit code once all of them have stopped. */
  run(): Promise<number> {
    this.#startChildren()
    return this.#ended.promise
  }

  /** Lets all processes drain and exit. */
  stop(): void {
    this.#isStopping = true
    for (const child of this.#children) child.stop()
    this.#endIfStopped()
  }

  /** Sends new settings to all processes. Each also reads its TLS files again, and logs the outcome. */
  reload(settings: SettingsInForce): void {
    this.settings = settings
    this.log.setLevel(settings.log.level)
    for (const child of this.#children) {
      child.signal('SIGHUP')
      child.send(settings)
    }
  }

  onReport(child: Child): void {
    assert(child.report !== null, 'a child announces only a report that it has')
    const { standing, isFinished } = child.report
    if (standing === 'member' || standing === 'outside' || isFinished) this.#starting.delete(child)
    if (this.#isStopping) return
    if (isFinished && this.#surplus.includes(child.id)) this.#retire(child)
    this.#startChildren()
    this.#giveOrders()
  }

  async onCall(caller: Child, call: SiblingCall): Promise<void> {
    const { pid } = caller
    const siblings = [...this.#children].filter((child) => child !== caller)
    const results = (await Promise.all(siblings.map((child) => child.call(call)))).flat()
    // A restarted caller reuses the ids of its calls, so it must not get the results of its predecessor.
    if (caller.pid === pid) caller.send({ kind: 'results', id: call.id, results })
  }

  onExit(child: Child, ending: Ending): void {
    const fields = { member: child.id, ending }
    if (this.#isStopping) {
      // The signal itself ends a process that has only just been spawned, because that has no handler yet.
      const isClean = ending === 0 || ending === 'SIGTERM' || ending === 'SIGINT'
      if (!isClean && this.#exitCode === 0) this.#exitCode = 1
      return this.#endIfStopped()
    }
    // The host stops only if no process has ever served. Otherwise a failed process is restarted again and again, because
    // the operator may yet mend its fault.
    const isHopeless = [...this.#children].every((one) => one.cannotStart || !one.wasStarted)
    if (typeof ending === 'number' && ending !== 0 && isHopeless) {
      this.log.error(fields, 'no process can start: stopping the host')
      this.#exitCode = ending
      return this.stop()
    }
    if (this.#retiring.has(child)) {
      this.#retiring.delete(child)
      this.#children.delete(child)
    } else {
      const delayMs = child.restartLater()
      this.log.warn({ ...fields, delayMs }, 'restarting a process')
    }
    this.#giveOrders()
  }

  /**
   * Starts the processes that have never been started. A process without a directory waits until the first process has
   * accepted the settings. Otherwise a mistyped id would leave directories behind that belong to that id.
   */
  #startChildren(): void {
    const [first] = this.#children
    for (const child of this.#children) {
      const mayStart = child === first || first?.hasServed === true || existsSync(child.data)
      if (child.wasStarted || !mayStart) continue
      // A member that has left may now join again. If its directory stayed marked as left, a later start with fewer
      // processes would ignore its data.
      const mark = join(child.data, leftMark)
      if (existsSync(mark)) rmSync(mark)
      child.start()
    }
  }

  /** Tells each process whether it must listen on the shared ports, and which of its siblings are still starting. */
  #giveOrders(): void {
    const listeners = chooseListeners([...this.#children])
    const starting = idsOf([...this.#starting])
    for (const child of this.#children) {
      if (child.report === null) continue
      child.send({ kind: 'orders', takesClients: listeners.has(child), starting })
    }
  }

  /** Stops a surplus process for good. Its directory stays, because it may hold quarantined versions. */
  #retire(child: Child): void {
    if (this.#retiring.has(child)) return
    this.#retiring.add(child)
    const fields = { member: child.id, data: child.data }
    try {
      const note = `${child.id} has left the cluster. This directory may be deleted.\n`
      writeFileSync(join(child.data, leftMark), note, { mode: 0o600 })
      this.log.info(fields, 'a surplus process has left the cluster, and is no longer started')
    } catch (thrown) {
      const reason = messageOf(thrown)
      this.log.warn({ ...fields, reason }, 'cannot record that a surplus process has left')
    }
    child.stop()
  }

  #endIfStopped(): void {
    if (![...this.#children].some(({ isRunning }) => isRunning)) this.#ended.resolve(this.#exitCode)
  }
}
