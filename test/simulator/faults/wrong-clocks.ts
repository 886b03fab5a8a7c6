import { hasThreeClocks, type LifeParameters, rightClockMs } from '../life-parameters.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import { wallClockStartMs } from '../world/virtual-time.ts'

/** The drift of a monotonic clock adds up for no longer than this while clients write. */
const driftingMs = 600_000
/** The error that the cluster's time may have on the node with the wrong clock, besides a round trip. */
const correctionMs = 250
const errorsMs = [0, 400, 5000, 120_000, 3_600_000, 3e10, 3e12]
const driftSteps = 100

/** Whether the clocks of all machines but one are right, and outnumber that one. */
export function hasTrueTime(parameters: LifeParameters): boolean {
  const { clockOffsetMaxMs, faults } = parameters
  return clockOffsetMaxMs <= rightClockMs && (faults.clockJump === 0 || hasThreeClocks(parameters))
}

/**
 * How far a duration that the cluster measures may differ from the true one. The error of the one wrong clock is no part
 * of it. If several clocks jump, nothing that depends on the time is promised.
 */
export function timeToleranceMs(parameters: LifeParameters): number {
  const { clockOffsetMaxMs, driftPpmMax, latencyMaxMs, faults } = parameters
  const skewMs = 2 + 2 * clockOffsetMaxMs + (2 * driftPpmMax * driftingMs) / 1e6
  if (faults.clockJump === 0) return skewMs
  return hasTrueTime(parameters)
    ? skewMs + correctionMs + 2 * latencyMaxMs
    : Number.POSITIVE_INFINITY
}

/**
 * Sets wall clocks. In most lives, one machine's clock is wrong by any amount: it jumps, drifts, shows 1970, may be wrong
 * from the start, and stays wrong when the other faults end. In the others, any clock jumps by up to two minutes.
 */
export class WrongClocks {
  readonly #cluster: SimCluster
  readonly #parameters: LifeParameters
  readonly #random: SeededRandom
  readonly #note: (text: string) => void
  /** Null if any clock may jump. */
  readonly #wrong: SimNode | null
  readonly #errorsMs = new Map<SimNode, number>()

  constructor(cluster: SimCluster, parameters: LifeParameters, note: (text: string) => void) {
    this.#cluster = cluster
    this.#parameters = parameters
    this.#random = cluster.random.fork('clocks')
    this.#note = note
    this.#wrong = hasTrueTime(parameters) ? this.#random.pick(cluster.nodes) : null
    if (this.#wrong && parameters.faults.clockJump > 0 && this.#random.chance(0.5)) this.strike()
  }

  /** Whether clocks have jumped that the other clocks cannot outvote, so that the cluster's time may have gone back. */
  get haveMovedTime(): boolean {
    return this.#wrong === null && this.#errorsMs.size > 0
  }

  /** A machine that boots with a wrong clock and reaches no peer cannot know the time. Scripted tests cover that. */
  mayReboot({ machine }: SimNode): boolean {
    return machine !== this.#wrong?.machine
  }

  strike(): void {
    const random = this.#random
    const node = this.#wrong ?? random.pick(this.#cluster.nodes)
    if (this.#wrong === null) return this.#set(node, random.between(-120_000, 120_000))
    if (random.chance(0.2)) return this.#drift(node, random.pick([-100, -1, 1, 100]))
    const since1970Ms = wallClockStartMs + this.#cluster.time.nowMs
    this.#set(node, Math.max(-since1970Ms, random.between(-1, 1) * random.pick(errorsMs)))
  }

  /** Corrects the clocks if there may be only two. */
  heal(): void {
    if (hasThreeClocks(this.#parameters)) return
    for (const node of this.#errorsMs.keys()) this.#set(node, 0)
  }

  #set(node: SimNode, errorMs: number): void {
    this.#note(`the clock of ${node.machine} is off by ${Math.floor(errorMs)} ms`)
    this.#move(node, Math.floor(errorMs) - (this.#errorsMs.get(node) ?? 0))
  }

  #drift(node: SimNode, percent: number): void {
    this.#note(`the clock of ${node.machine} drifts by ${percent} %`)
    for (let i = 0; i < driftSteps; i++)
      this.#cluster.time.schedule(() => this.#move(node, percent), 100 * i)
  }

  #move({ machine }: SimNode, byMs: number): void {
    for (const node of this.#cluster.nodes.filter((one) => one.machine === machine)) {
      node.jumpClock(byMs)
      this.#errorsMs.set(node, (this.#errorsMs.get(node) ?? 0) + byMs)
    }
  }
}
