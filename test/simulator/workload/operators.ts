import { AnnealError } from '../../../core/errors.ts'
import { hintsReport } from '../../../repair/hinted-handoff/hints-report.ts'
import type { RunRequest } from '../../../repair/schedule/repair-runs.ts'
import { inspectKey } from '../../../server/admin/key-inspection.ts'
import { repairReport, runReport } from '../../../server/admin/repair-report.ts'
import { treesReport } from '../../../server/admin/trees-report.ts'
import type { Node } from '../../../server/node/node.ts'
import { watermarkReportOf } from '../../../server/node/node-api.ts'
import type { FaultEvent } from '../faults/fault-injector.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import { answerInTime, waitLimitMs } from './timeouts.ts'
import { bucket } from './written-values.ts'

export interface OperatorsOptions {
  readonly cluster: SimCluster
  /** Mean requests per virtual minute. */
  readonly perMinute: number
  readonly keys: readonly string[]
  /** Whether a node may lose persisted state in a restart. */
  readonly mayForget: () => boolean
  readonly violation: (invariant: string, detail: string) => void
}

const pollMs = 1000
const silentMsMax = 15_000
const cancelledAfterMsMax = 20_000

/** Simulates operators who run admin operations at random times and check their guarantees. */
export class Operators {
  readonly events: FaultEvent[] = []
  readonly #options: OperatorsOptions
  readonly #random: SeededRandom
  /** Each node's last acknowledged pause state of background repair. */
  readonly #paused = new Map<string, boolean>()
  /** The directory of each node at its last start. A new one has no pause state. */
  readonly #directories = new Map<string, string>()
  /** Since when each repair run has had neither a session nor a reason to wait. */
  readonly #silentSince = new Map<string, number>()
  #stopped = false

  constructor(options: OperatorsOptions) {
    this.#options = options
    this.#random = options.cluster.random.fork('operators')
  }

  start(): void {
    if (this.#options.perMinute === 0) return
    this.#later()
    this.#watch()
  }

  /** Stops the operators and resumes repair on all nodes. */
  async stop(): Promise<void> {
    this.#stopped = true
    for (const { node } of this.#options.cluster.nodes) {
      if (node?.repair.service.isPaused) await this.#pause(node, false)
    }
  }

  /** Checks that the pause state has survived a restart. */
  checkReturned({ id, node, directoryMark }: SimNode): void {
    if (this.#directories.get(id) !== directoryMark) this.#paused.delete(id)
    this.#directories.set(id, directoryMark)
    const told = this.#paused.get(id)
    if (node === null || told === undefined || this.#options.mayForget()) return
    if (node.repair.service.isPaused === told) return
    const detail = `${id} lost the request ${told ? 'to pause' : 'to resume'} in a restart`
    this.#options.violation('operators', detail)
  }

  /** Checks that a repair of equal replicas completes without work. */
  async checkNothingToRepair(): Promise<void> {
    const { cluster, violation } = this.#options
    for (const { node } of cluster.nodes) {
      if (node === null) continue
      const { runs } = node.repair.service
      const dryRun = this.#random.chance(0.5)
      const mode = this.#random.pick<RunRequest['mode']>(['incremental', 'full'])
      const { id } = runs.start({ mode, dryRun, partitions: null })
      await cluster.time.runUntil(() => runs.status(id).state !== 'running', 120_000)
      const { state, reason, counters, partitions } = runs.status(id)
      const isRight = state === 'done' && counters.differences === 0 && shippedBy(counters) === 0
      if (isRight && partitions.done === partitions.total) continue
      const found = `${counters.differences} differences, ${shippedBy(counters)} rows shipped`
      const detail = `although all replicas were equal a repair of ${node.id} is ${state}: ${found}; ${reason}`
      violation('operators', detail)
    }
  }

  #later(): void {
    const meanMs = 60_000 / this.#options.perMinute
    this.#after(-Math.log(1 - this.#random.fraction()) * meanMs, () => {
      const host = this.#anyNode()
      if (host !== null) this.#act(host)
      this.#later()
    })
  }

  #act(host: UpNode): void {
    const { node } = host
    const dice = this.#random.int(100)
    if (dice < 35) this.#repair(host)
    else if (dice < 50) this.#repairAtOnce()
    else if (dice < 65) void this.#pause(node, !node.repair.service.isPaused)
    else if (dice < 75)
      void this.#ask(node, 'to deliver hints', () => node.handoff.delivery.flush())
    else if (dice < 85) {
      const name = this.#random.pick(this.#options.keys)
      void this.#ask(node, `to repair ${name}`, () => repairKey(node, name))
    } else if (dice < 92) void this.#ask(node, 'to verify its trees', () => verifyTrees(node))
    else void this.#ask(node, 'for reports', () => readReports(node))
  }

  #repairAtOnce(): void {
    for (let left = 2 + this.#random.int(3); left > 0; left--) {
      const host = this.#anyNode()
      if (host !== null) this.#repair(host)
    }
  }

  #repair(host: UpNode): void {
    const { node } = host
    const { partitions } = this.#options.cluster
    const request: RunRequest = {
      mode: this.#random.chance(0.3) ? 'full' : 'incremental',
      dryRun: this.#random.chance(0.25),
      partitions: this.#random.chance(0.3) ? [this.#random.int(partitions)] : null
    }
    const isCancelled = this.#random.chance(0.3)
    const cancelledAfterMs = this.#random.between(0, cancelledAfterMsMax)
    void this.#ask(node, `for a repair, ${JSON.stringify(request)}`, async () => {
      const { id } = node.repair.service.runs.start(request)
      if (isCancelled) this.#after(cancelledAfterMs, () => this.#cancel(host, id))
    })
  }

  /** Cancels a repair and checks that it does no further work. */
  #cancel({ host, node }: UpNode, id: string): void {
    if (host.node !== node || host.isPaused) return
    this.#note(`${node.id} is asked to cancel repair ${id}`)
    const { runs } = node.repair.service
    runs.cancel(id)
    const shipped = () => shippedBy(runs.status(id).counters)
    this.#after(1, () => {
      const before = shipped()
      this.#after(waitLimitMs, () => {
        if (shipped() === before) return
        this.#options.violation(
          'operators',
          `repair ${id} of ${node.id} continues after it was cancelled`
        )
      })
    })
  }

  async #pause(node: Node, isPaused: boolean): Promise<void> {
    const { service } = node.repair
    this.#paused.delete(node.id)
    const what = isPaused ? 'to pause background repair' : 'to resume background repair'
    const isTold = await this.#ask(node, what, () =>
      isPaused ? service.pause() : service.resume()
    )
    if (isTold && service.isPaused === isPaused) this.#paused.set(node.id, isPaused)
  }

  /** Returns whether the operation succeeded. */
  async #ask(node: Node, what: string, work: () => Promise<unknown>): Promise<boolean> {
    const { cluster, violation } = this.#options
    this.#note(`${node.id} is asked ${what}`)
    const onLate = () =>
      violation('deadline', `${node.id}, asked ${what}, has not answered within ${waitLimitMs} ms`)
    try {
      await answerInTime(cluster, node, work(), { onLate })
      return true
    } catch (thrown) {
      const { code, message } = AnnealError.from(thrown)
      if (code === 'internal' && !/database|storage|write/.test(message))
        violation('error', `${node.id}, asked ${what}: ${message}`)
      return false
    }
  }

  #watch(): void {
    this.#after(pollMs, () => {
      for (const { node, isPaused } of this.#options.cluster.nodes)
        if (node !== null && !isPaused) this.#checkRuns(node)
      this.#watch()
    })
  }

  #checkRuns({ id: nodeId, repair }: Node): void {
    const { service, governor } = repair
    const { nowMs } = this.#options.cluster.time
    const inProgress = new Set(service.outgoing.inFlight.map(({ run }) => run))
    for (const status of service.runs.list()) {
      const { id, dryRun, state, counters } = status
      if (dryRun && shippedBy(counters) > 0)
        this.#options.violation('operators', `dry run ${id} of ${nodeId} transferred rows`)
      const isSilent = runReport(status, governor.pace).reason === null && !inProgress.has(id)
      if (state !== 'running' || !isSilent) this.#silentSince.delete(id)
      else if (nowMs - (this.#silentSince.get(id) ?? nowMs) > silentMsMax)
        this.#options.violation('operators', `repair ${id} of ${nodeId} waits without a reason`)
      else if (!this.#silentSince.has(id)) this.#silentSince.set(id, nowMs)
    }
  }

  #anyNode(): UpNode | null {
    const up = this.#options.cluster.nodes.flatMap((host) =>
      host.node === null || host.isPaused ? [] : [{ host, node: host.node }]
    )
    return up.length === 0 ? null : this.#random.pick(up)
  }

  #after(delayMs: number, act: () => void): void {
    this.#options.cluster.time.schedule(() => {
      if (!this.#stopped) act()
    }, delayMs)
  }

  #note(text: string): void {
    this.events.push({ atMs: this.#options.cluster.time.nowMs, text })
  }
}

interface UpNode {
  readonly host: SimNode
  readonly node: Node
}

function shippedBy(counters: { rowsSent: number; rowsReceived: number; quarantined: number }) {
  return counters.rowsSent + counters.rowsReceived + counters.quarantined
}

async function repairKey(node: Node, name: string): Promise<void> {
  const { requests } = node
  const key = requests.data.checkKey(bucket, name)
  await requests.reads.repairKey(key)
  await inspectKey(node, key, 'all')
}

function verifyTrees(node: Node): Promise<unknown> {
  return treesReport(node, true)
}

async function readReports(node: Node): Promise<void> {
  const { service, governor } = node.repair
  repairReport(service, governor, node.clock.now())
  watermarkReportOf(node)
  hintsReport(node.handoff.store)
  await node.quarantine.list(1000)
}
