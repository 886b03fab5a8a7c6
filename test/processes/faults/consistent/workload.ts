import { setTimeout as sleep } from 'node:timers/promises'
import type { SeededRandom } from '../../../simulator/world/seeded-random.ts'
import type { ClusterProcess } from '../../harness/cluster-process.ts'
import type { Call, RecordedClient } from './recorded-client.ts'

/** A key that receives all kinds of request. */
interface Register {
  readonly key: string
  /** The latest revision that a client has seen. */
  revision: string
  /** The requests that are in flight or have an unknown outcome. */
  open: number
  calls: number
}

const contenders = 20
const racesAtOnceMax = 8
const raceEveryMs = 700
const callEveryMs = 30
const retryMs = 400
const registers = 8
/** Each open request doubles the search of the checker, so a register with this many gives way to a new one. */
const openMax = 6
const callsMax = 500
const kinds = [
  'get',
  'get',
  'get',
  'put',
  'create',
  'swap',
  'swap',
  'delete',
  'increment',
  'increment'
] as const

/** Sends requests through random nodes at a steady rate, so that a node that hangs does not stop the load on the others. */
export class Workload {
  /** For each finished race, the number of clients that have won its name. */
  readonly winners = new Map<string, number>()
  readonly #cluster: ClusterProcess
  readonly #client: RecordedClient
  readonly #random: SeededRandom
  readonly #keys: string[] = []
  readonly #registers: Register[] = []
  readonly #races = new Set<Promise<unknown>>()
  readonly #calls = new Set<Promise<unknown>>()
  #timers: NodeJS.Timeout[] = []
  #lastValue = 0
  #isAbandoned = false

  constructor(cluster: ClusterProcess, client: RecordedClient, random: SeededRandom) {
    this.#cluster = cluster
    this.#client = client
    this.#random = random
  }

  start(): void {
    const every = (ms: number, running: Set<Promise<unknown>>, act: () => Promise<unknown>) =>
      setInterval(() => {
        const work = act().finally(() => running.delete(work))
        running.add(work)
      }, ms)
    this.#timers = [
      every(callEveryMs, this.#calls, () => this.#useRegister()),
      every(5 * callEveryMs, this.#calls, () =>
        this.#call(this.#random.pick(this.#keys), { kind: 'get' })
      ),
      every(raceEveryMs, this.#races, async () => this.#races.size < racesAtOnceMax && this.#race())
    ]
  }

  /** Lets the requests and races end, and reads every key once more. The cluster must be whole. */
  async finish(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer)
    const limit = setTimeout(() => this.abandon(), 300_000)
    await Promise.all([...this.#races, ...this.#calls])
    const keys = this.#keys.values()
    const read = async () => {
      for (const key of keys) await this.#insist(key, { kind: 'get' })
    }
    await Promise.all(Array.from({ length: 8 }, read))
    clearTimeout(limit)
    if (this.#isAbandoned)
      throw new Error('some keys are still unavailable five minutes after the last fault')
  }

  abandon(): void {
    for (const timer of this.#timers) clearInterval(timer)
    this.#isAbandoned = true
  }

  async #useRegister(): Promise<void> {
    const slot = this.#random.int(registers)
    let register = this.#registers[slot]
    if (register === undefined || register.open >= openMax || register.calls >= callsMax) {
      register = { key: this.#newKey('register'), revision: '1', open: 0, calls: 0 }
      this.#registers[slot] = register
    }
    const kind = this.#random.pick(kinds)
    const argument = kind === 'get' || kind === 'delete' ? 0 : ++this.#lastValue
    register.calls++
    register.open++
    const { outcome, revision } = await this.#call(register.key, {
      kind,
      argument,
      expected: register.revision
    })
    if (outcome !== 'unknown') register.open--
    register.revision = revision ?? register.revision
  }

  /** A client that is refused after an unknown outcome may have lost to itself, so it reads the name. */
  async #race(): Promise<void> {
    const key = this.#newKey('name')
    const contend = async () => {
      const argument = ++this.#lastValue
      const { outcome, wasUnknown } = await this.#insist(key, { kind: 'create', argument })
      if (outcome === 'ok') return true
      return wasUnknown && (await this.#insist(key, { kind: 'get' })).value === argument
    }
    const hasWon = await Promise.all(Array.from({ length: contenders }, contend))
    this.winners.set(key, hasWon.filter(Boolean).length)
  }

  /** Repeats a request until it is answered. */
  async #insist(key: string, call: Call) {
    for (let wasUnknown = false; ; await sleep(this.#random.between(retryMs, 4 * retryMs))) {
      const result = await this.#call(key, call)
      if (result.outcome === 'ok' || result.outcome === 'refused' || this.#isAbandoned)
        return { ...result, wasUnknown }
      wasUnknown ||= result.outcome === 'unknown'
    }
  }

  #call(key: string, call: Call) {
    return this.#client.call(this.#random.pick(this.#cluster.nodes), key, call)
  }

  #newKey(prefix: string): string {
    const key = `${prefix}-${this.#keys.length}`
    this.#keys.push(key)
    return key
  }
}
