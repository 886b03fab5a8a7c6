import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../../server/node/node.ts'
import type { Departures } from '../workload/departures.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import { AtomicHistory } from './atomic-history.ts'

interface AtomicClientsOptions {
  readonly cluster: SimCluster
  readonly callsPerMinute: number
  readonly departures?: Departures
  /** The nodes that can take a request. */
  readonly nodes: () => readonly Node[]
  readonly violation: (invariant: string, detail: string) => void
}

const names = ['t0', 't1', 't2', 't3', 't4']
const timeoutsMs = [50, 2000, 5000, 5000]
const repeatsAfterMs = [5, 50, 1500]
const sweepMs = 60_000
const patientMs = 30_000

/** Sends atomic writes, snapshots and single commands on the same few keys through random nodes. */
export class AtomicClients {
  readonly history: AtomicHistory
  readonly #options: AtomicClientsOptions
  readonly #random: SeededRandom
  #isStopped = false

  constructor(options: AtomicClientsOptions) {
    this.#options = options
    this.#random = options.cluster.random.fork('atomic writes')
    this.history = new AtomicHistory(options.cluster, options.callsPerMinute > 0 ? names : [])
  }

  start(): void {
    const { cluster, callsPerMinute } = this.#options
    const next = () => {
      if (this.#isStopped) return
      for (let left = this.#random.pick([1, 1, 3]); left > 0; left--) void this.#act()
      this.start()
    }
    cluster.time.schedule(next, (-Math.log(1 - this.#random.fraction()) * 60_000) / callsPerMinute)
  }

  stop(): void {
    this.#isStopped = true
    this.#judge()
  }

  /** Checks that the sweep leaves no intent in the healed cluster, and then reads every key. */
  async checkEnd(): Promise<void> {
    const { cluster, nodes, violation } = this.#options
    const { history } = this
    for (let ms = 0; ms < sweepMs && history.lockedKey() !== null; ms += 1000)
      await cluster.time.advance(1000)
    const locked = history.lockedKey()
    if (locked !== null) violation('intents', `${locked} is still locked after ${sweepMs} ms`)
    const reads = history.keys.map(({ name }) =>
      history.get(this.#random.pick(nodes()), name, patientMs)
    )
    await cluster.settle(Promise.all(reads), 3 * patientMs)
    this.#judge()
  }

  async #act(): Promise<void> {
    const [{ nodes }, random, { history }] = [this.#options, this.#random, this]
    const anyNode = () => nodes()[random.int(Math.max(1, nodes().length))]
    const first = random.pick(names)
    const keys = names.filter((name) => name === first || random.chance(0.35))
    const node = anyNode()
    if (node === undefined) return
    // A snapshot runs beside the call, so that it often needs its locks.
    if (random.chance(0.3))
      void this.#snapshot(
        node,
        names.filter((name) => name === first || random.chance(0.6))
      )
    if (random.chance(0.2)) return void (await history.put(node, first))
    const checks = keys.filter(() => random.chance(0.7))
    await Promise.all(checks.map((key) => history.get(node, key)))
    const written = random.chance(0.2) ? [] : keys.filter(() => random.chance(0.8))
    const deletes = written.filter(() => random.chance(0.15))
    const coordinator = anyNode()
    if (coordinator === undefined || checks.length + written.length === 0) return
    const repeat = { afterMs: random.pick(repeatsAfterMs), through: anyNode }
    const error = await history.atomic(coordinator, {
      checks,
      puts: written.filter((key) => !deletes.includes(key)),
      deletes,
      departures: written.length > 0 ? this.#options.departures : undefined,
      timeoutMs: random.pick(timeoutsMs),
      ...(random.chance(0.4) && { repeat })
    })
    this.#checkError(error)
  }

  async #snapshot(node: Node, keys: readonly string[]): Promise<void> {
    this.#checkError(await this.history.snapshot(node, keys, this.#random.pick(timeoutsMs)))
  }

  #checkError(answer: unknown): void {
    if (!(answer instanceof AnnealError) || answer.code !== 'internal') return
    if (!/database|storage|write/.test(answer.message))
      this.#options.violation('error', answer.message)
  }

  #judge(): void {
    const wrong = this.history.judge()
    if (wrong !== null) this.#options.violation('serializable', wrong)
  }
}
