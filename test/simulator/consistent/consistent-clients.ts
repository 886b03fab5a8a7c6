import type { Node } from '../../../server/node/node.ts'
import { AtomicClients } from '../atomic/atomic-clients.ts'
import { versionsOf } from '../checks/disk-inspection.ts'
import type { FaultInjector } from '../faults/fault-injector.ts'
import { hasTrueTime, timeToleranceMs } from '../faults/wrong-clocks.ts'
import type { LifeParameters } from '../life-parameters.ts'
import type { Departures } from '../workload/departures.ts'
import { answerInTime } from '../workload/timeouts.ts'
import { faultlessMs } from '../workload/workload.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import {
  CommandHistory,
  type CommandRequest,
  createBucket,
  knowsBucket,
  simulatedChange
} from './command-history.ts'
import { reportedFullDisk, unsettledBallots, watchQuarantinedRows } from './replica-checks.ts'
import { faultsOfRows, RowFaults } from './row-faults.ts'
import { SilentLosses } from './silent-losses.ts'

export interface ConsistentClientsOptions {
  readonly cluster: SimCluster
  readonly parameters: LifeParameters
  readonly faults: FaultInjector
  readonly departures: Departures
  readonly violation: (invariant: string, detail: string, history?: CommandHistory) => void
}

const keys = 12
const kinds = [
  'get',
  'get',
  'get',
  'append',
  'append',
  'put',
  'swap',
  'lease',
  'delete',
  'delete'
] as const
/** After this many commands the next key becomes hot, so that the others have time to be proven and collected. */
const hotCommands = 30
const commandsPerAtomicCall = 8
const timeoutsMs = [20, 300, 2000, 5000, 5000, 5000]
/** How far an answer may exceed its timeout. Each hop waits a little for a late answer. */
const lateMsMax = 250
/** One client in five repeats its command at another node after one of these times. */
const repeatsAfterMs = [2, 20, 500]
const largeBytes = 6000
const settleMs = 120_000
const patientMs = 30_000
/** A node measures its disk every 2 s, and pings even an idle link every 30 s, at the nearest heartbeat. */
const diskReportMs = 2000 + 30_000

/** Sends commands on consistent keys through random nodes, and checks their histories and the recovery of the replicas. */
export class ConsistentClients {
  readonly #options: ConsistentClientsOptions
  readonly #random: SeededRandom
  /** Empty in a life without a consistent bucket. */
  readonly #histories: readonly CommandHistory[]
  readonly #atomic: AtomicClients
  readonly #losses: SilentLosses
  readonly #rowFaults: RowFaults | null
  #commands = 0
  #stopped = false

  constructor(options: ConsistentClientsOptions) {
    const { cluster, parameters, faults } = options
    this.#options = options
    this.#random = cluster.random.fork('commands')
    this.#histories = Array.from(
      { length: parameters.commandsPerMinute > 0 ? keys : 0 },
      (_, i) => new CommandHistory(cluster, `c${i}`, timeToleranceMs(parameters))
    )
    this.#atomic = new AtomicClients({
      cluster,
      departures: options.departures,
      callsPerMinute: parameters.commandsPerMinute / commandsPerAtomicCall,
      nodes: () => this.#readyNodes.filter(knowsBucket),
      violation: (invariant, detail) =>
        options.violation(invariant, detail, this.#atomic.history.keys[0])
    })
    const watched = [...this.#histories, ...this.#atomic.history.keys]
    this.#losses = new SilentLosses(cluster, watched, faults.victim)
    this.#rowFaults =
      faultsOfRows.includes(parameters.lossyFault) && parameters.faults.lossy > 0
        ? new RowFaults(faults, cluster.random.fork('consistent rows'))
        : null
  }

  /** Call it when a node has started. */
  watch(node: Node): void {
    const { faults, violation } = this.#options
    node.requests.commands.register([simulatedChange])
    this.#losses.watch(node)
    watchQuarantinedRows(node, this.#histories, (detail, history) => {
      if (!faults.lostSynced || node.id !== faults.victim.id)
        violation('quarantine', detail, history)
    })
  }

  /** Call it when a replica has collected a row. */
  noteCollected(rowId: string, before: Buffer): void {
    const { parameters } = this.#options
    const history = this.#histories.find(({ key }) => key.id === rowId)
    if (history === undefined) return
    history.note('a replica collects the row')
    if (hasTrueTime(parameters)) return
    for (const { expiresAtMs } of versionsOf(history.key.row, before))
      if (expiresAtMs > 0) history.collectedExpiries.add(expiresAtMs)
  }

  /** In one life of four, the bucket is created during the faults. */
  start(): void {
    const { cluster, parameters } = this.#options
    if (this.#histories.length === 0) return
    if (parameters.lossyFault !== 'none') this.#losses.start(parameters.durationMs + faultlessMs)
    const delayMs = this.#random.chance(0.25)
      ? this.#random.between(0, parameters.durationMs / 2)
      : 0
    cluster.time.schedule(() => this.#later(), delayMs)
    this.#atomic.start()
  }

  stop(): void {
    this.#stopped = true
    this.#atomic.stop()
    this.#judge()
  }

  /** Checks that the ballots settle without clients. Then deletes some keys, whose collection the healing check expects. */
  async checkRecovery(): Promise<void> {
    const { cluster, parameters, violation } = this.#options
    if (this.#histories.length === 0) return
    this.#ensureBucket()
    await cluster.time.runUntil(() => this.#readyNodes.every(knowsBucket), settleMs)
    for (let ms = 0; ms < settleMs && unsettledBallots(cluster) !== null; ms += 1000)
      await cluster.time.advance(1000)
    const obstacle = unsettledBallots(cluster)
    if (obstacle !== null)
      return violation('ballots', `after ${settleMs} ms without faults ${obstacle}`)
    // A proposer refuses writes until the heartbeats have told it that the replicas have room again.
    const reportMs = diskReportMs + parameters.heartbeatMs
    await cluster.time.runUntil(() => reportedFullDisk(cluster) === null, reportMs)
    const outdated = reportedFullDisk(cluster)
    if (outdated !== null)
      return violation('liveness', `after ${reportMs} ms without faults ${outdated}`)
    await this.#expectSuccess('delete', this.#histories.slice(0, keys / 4))
  }

  /** Reads and writes every key of the healed cluster. */
  async checkEnd(): Promise<void> {
    await this.#atomic.checkEnd()
    await this.#expectSuccess('get', this.#histories)
    await this.#expectSuccess('append', this.#histories)
  }

  async #expectSuccess(
    kind: CommandRequest['kind'],
    histories: readonly CommandHistory[]
  ): Promise<void> {
    const { cluster, faults, violation } = this.#options
    const expect = async (history: CommandHistory) => {
      const run = () =>
        history.run(this.#random.pick(this.#readyNodes), { kind, timeoutMs: patientMs })
      let error = await run()
      // The proposer may only now discover a damaged row, which ends its term.
      if (error !== null && faults.tampered > 0) error = await run()
      if (error !== null)
        violation('liveness', `a ${kind} failed after the faults: ${error.message}`, history)
    }
    await cluster.settle(Promise.all(histories.map(expect)), 3 * patientMs)
    this.#judge()
  }

  /** The node that has created the bucket may lose it before it has told another. */
  #ensureBucket(): void {
    const nodes = this.#readyNodes
    if (nodes.length > 0 && !nodes.some(knowsBucket)) createBucket(this.#random.pick(nodes))
  }

  #judge(): void {
    for (const history of this.#histories) {
      const wrong = history.judge()
      if (wrong !== null) this.#options.violation('linearizable', wrong, history)
    }
  }

  #later(): void {
    const { cluster, parameters } = this.#options
    const random = this.#random
    const next = () => {
      if (this.#stopped) return
      this.#ensureBucket()
      const hot = Math.floor(this.#commands++ / hotCommands)
      const history = this.#histories[random.chance(0.7) ? hot % keys : random.int(keys)]
      if (history) this.#rowFaults?.beforeCommand(history)
      const atomicKey = this.#atomic.history.keys[this.#commands % (4 * commandsPerAtomicCall)]
      if (atomicKey) this.#rowFaults?.beforeCommand(atomicKey)
      for (let left = random.pick([1, 1, 1, 1, 1, 4]); history && left > 0; left--)
        void this.#send(history)
      this.#later()
    }
    cluster.time.schedule(
      next,
      (-Math.log(1 - random.fraction()) * 60_000) / parameters.commandsPerMinute
    )
  }

  async #send(history: CommandHistory): Promise<void> {
    const { cluster, parameters, violation } = this.#options
    const [random, nodes] = [this.#random, this.#readyNodes.filter(knowsBucket)]
    if (nodes.length === 0) return
    const node = random.pick(nodes)
    const timeoutMs = random.pick(timeoutsMs)
    const request = {
      kind: random.pick(kinds),
      timeoutMs,
      ttlMs: random.pick([200, 2000, 10_000]),
      bytes: parameters.largeValues && random.chance(0.1) ? largeBytes : 0
    }
    if (random.chance(0.2)) {
      const through = () => {
        const others = this.#readyNodes.filter(knowsBucket)
        return others[random.int(Math.max(1, others.length))]
      }
      await history.run(node, {
        ...request,
        repeat: { afterMs: random.pick(repeatsAfterMs), through }
      })
      return
    }
    const alwaysWrites = request.kind === 'put' || request.kind === 'append'
    const departures = alwaysWrites ? this.#options.departures : undefined
    const answer = history.run(node, { ...request, departures })
    const onLate = () =>
      violation('deadline', `${node.id} has not answered a command within ${timeoutMs} ms`, history)
    const patience = { onLate, withinMs: timeoutMs + lateMsMax }
    const error = await answerInTime(cluster, node, answer, patience).catch(() => null)
    if (error === null) return
    const isBug = error.code === 'internal' && !/database|storage|write/.test(error.message)
    if (isBug || !('applied' in error.details))
      violation('error', `${node.id}: ${error.message}`, history)
  }

  get #readyNodes(): Node[] {
    return this.#options.cluster.nodes.flatMap(({ node, isPaused }) =>
      node?.lifecycle.isReady && !isPaused ? node : []
    )
  }
}
