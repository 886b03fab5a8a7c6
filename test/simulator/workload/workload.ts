import type { Node } from '../../../server/node/node.ts'
import { KeyHistory } from '../checks/key-history.ts'
import { copiesMax, watchUp } from '../checks/read-check.ts'
import { timeToleranceMs } from '../faults/wrong-clocks.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimNode } from '../world/sim-node.ts'
import { ClientRequests, lateMsMax, type WorkloadOptions } from './client-requests.ts'
import { Lister } from './lister.ts'
import { ReplicaPlacement } from './replica-placement.ts'

const burstMax = 8
const hotShare = 0.85
/**
 * After this many operations the next keys become hot. A key that stayed hot would hide lost writes and failed repairs
 * under newer writes.
 */
const hotOperations = 100
const listerPauseMs = 3000
/** The clients run for this long before the first fault. */
export const faultlessMs = 1500
/** A life with fewer successful operations has checked too little. */
const successShareMin = 0.1
const returnReadsMs = 4000

/** Simulated clients that read, write, delete and list, on a few hot and many cold keys. It decides when and where they do. */
export class Workload {
  readonly histories = new Map<string, KeyHistory>()
  readonly requests: ClientRequests
  readonly #options: WorkloadOptions
  readonly #random: SeededRandom
  readonly #keys: KeyHistory[] = []
  #active = 0

  constructor(options: WorkloadOptions) {
    this.#options = options
    this.#random = options.cluster.random.fork('workload')
    this.requests = new ClientRequests(options, this.#random)
    const { hotKeys, coldKeys } = options.parameters
    for (let i = 0; i < hotKeys + coldKeys; i++) {
      const name = `${i % 2 === 0 ? 'even' : 'odd'}/${i}`
      const history = new KeyHistory(
        name,
        options.parameters.mode,
        () => this.#nowMs,
        timeToleranceMs(options.parameters)
      )
      this.histories.set(name, history)
      this.#keys.push(history)
    }
  }

  get active(): number {
    return this.#active
  }

  /** Starts the clients and runs them for `faultlessMs`. The faults may begin afterwards. */
  async start(): Promise<void> {
    const { clients, listers, pauseMs } = this.#options.parameters
    for (let i = 0; i < clients; i++) this.#later(this.#random, pauseMs, () => this.#operate())
    for (let i = 0; i < listers; i++) this.#startLister(i)
    await this.#options.cluster.time.advance(faultlessMs)
    this.requests.phase = 'faults'
  }

  /** Stops the clients, and checks that enough of their operations have succeeded. */
  stop(): void {
    this.requests.phase = 'stopped'
    this.requests.faultsEndMs = this.#options.cluster.time.nowMs
    const { operations, failed } = this.requests.report
    if (operations > 0 && operations - failed >= successShareMin * operations) return
    this.#options.violation('progress', `${failed} of ${operations} operations failed`)
  }

  /** Sends r=1 reads to a restarted node as soon as it answers. */
  askReturned(host: SimNode): void {
    for (let left = this.#options.parameters.returnReads; left > 0; left--) {
      this.#options.cluster.time.schedule(
        () => {
          if (
            this.requests.phase === 'stopped' ||
            host.node?.lifecycle.servesData !== true ||
            host.isPaused
          )
            return
          this.#active++
          void this.requests.read(host.node, this.#anyKey(), 1, 0).finally(() => this.#active--)
        },
        this.#random.between(0, returnReadsMs)
      )
    }
  }

  #later(random: SeededRandom, pauseMs: number, operate: () => Promise<void>): void {
    this.#options.cluster.time.schedule(
      () => {
        if (this.requests.phase === 'stopped') return
        void operate().finally(() => this.#later(random, pauseMs, operate))
      },
      random.between(0, 2 * pauseMs)
    )
  }

  #startLister(index: number): void {
    const { cluster, parameters, layouts, copiesLost, hasDied, violation } = this.#options
    const random = cluster.random.fork(`lister/${index}`)
    const mayHint = parameters.healing.hints || parameters.changedSettings > 0
    const lister = new Lister({
      random,
      histories: this.histories,
      nowMs: () => this.#nowMs,
      anyNode: () => this.#anyNode(random),
      answerOf: (node, answer, withinMs) =>
        this.requests.answerOf(node, undefined, answer, withinMs + lateMsMax),
      places: new ReplicaPlacement(parameters.replicas),
      layouts,
      copiesLost,
      hasDied,
      hasFallbacks: ({ total }) => cluster.nodes.length > total && mayHint,
      copiesMax: (places) => copiesMax(parameters, places),
      watchOthers: (node) =>
        watchUp(
          this.#options,
          node,
          cluster.nodes.filter(
            ({ id }) => node.cluster.member(id) !== undefined || !layouts.hasChanged
          )
        ),
      violation
    })
    this.#later(random, listerPauseMs, async () => {
      this.#active++
      await lister.list().finally(() => this.#active--)
    })
  }

  async #operate(): Promise<void> {
    const node = this.#anyNode()
    if (node === null) return
    const history = this.#anyKey()
    this.#active++
    this.requests.report.operations++
    try {
      const dice = this.#random.int(100)
      const { burstProbability, deletes } = this.#options.parameters
      if (this.#random.chance(burstProbability)) await this.#burst(node, history)
      else if (dice < 48) await this.requests.read(node, history)
      else if (dice < 50)
        await this.requests.writeWithForeignContext(node, history, this.#random.pick(this.#keys))
      else if (dice < 60 && deletes) await this.requests.delete(node, history)
      else await this.requests.write(node, history)
    } finally {
      this.#active--
    }
  }

  /** Issues several writes in the same millisecond, all through the first node or each through any node. */
  async #burst(first: Node, history: KeyHistory): Promise<void> {
    const isSpread = this.#random.chance(0.5)
    const writes: Promise<void>[] = []
    for (let left = 2 + this.#random.int(burstMax - 1); left > 0; left--) {
      const node = isSpread ? this.#anyNode() : first
      if (node !== null) writes.push(this.requests.write(node, history))
    }
    this.requests.report.operations += writes.length - 1
    await Promise.all(writes)
  }

  #anyNode(random = this.#random): Node | null {
    const up = this.#options.cluster.nodes.flatMap(({ node, isPaused }) =>
      node?.lifecycle.isReady && !isPaused ? [node] : []
    )
    return up.length === 0 ? null : random.pick(up)
  }

  #anyKey(): KeyHistory {
    const { hotKeys } = this.#options.parameters
    const firstHot = Math.floor(this.requests.report.operations / hotOperations)
    const among = this.#random.chance(hotShare) ? hotKeys : this.#keys.length
    const history = this.#keys[(firstHot + this.#random.int(among)) % this.#keys.length]
    if (history === undefined) throw new Error('there is a key for each number')
    return history
  }

  get #nowMs(): number {
    return this.#options.cluster.time.nowMs
  }
}
