import type { SeededRandom } from './seeded-random.ts'
import type { Path } from './sim-wire.ts'

export interface LatencyRange {
  readonly minMs: number
  readonly maxMs: number
  /** The share of the packets that are lost. TCP sends such a packet again, and the later ones wait behind it. */
  readonly loss?: number
}

/** The first retransmission timeout of TCP, which doubles with each further loss. */
const retransmitMs = 200

/** One cut of one direction. Each later cut is a new object. */
export interface Cut {
  lasts(): boolean
}

/** The current reachability and latency between nodes, per direction. */
export class SimTopology {
  readonly #random: SeededRandom
  readonly #defaultLatency: LatencyRange
  readonly #latencies = new Map<string, LatencyRange>()
  readonly #cuts = new Map<string, Cut>()
  /** Paused nodes, which read no packets. */
  readonly #paused = new Set<string>()

  constructor(random: SeededRandom, defaultLatency: LatencyRange) {
    this.#random = random
    this.#defaultLatency = defaultLatency
  }

  setLatency(a: string, b: string, latency: LatencyRange): void {
    this.#latencies.set(direction(a, b), latency)
    this.#latencies.set(direction(b, a), latency)
  }

  latencyOf(from: string, to: string): LatencyRange {
    return this.#latencies.get(direction(from, to)) ?? this.#defaultLatency
  }

  isCut(from: string, to: string): boolean {
    return this.#cuts.has(direction(from, to))
  }

  /** Returns null if the direction is already cut. */
  cut(from: string, to: string): Cut | null {
    const key = direction(from, to)
    if (this.#cuts.has(key)) return null
    const cut: Cut = { lasts: () => this.#cuts.get(key) === cut }
    this.#cuts.set(key, cut)
    return cut
  }

  heal(a: string, b: string): void {
    this.#cuts.delete(direction(a, b))
    this.#cuts.delete(direction(b, a))
  }

  healAll(): void {
    this.#cuts.clear()
  }

  pause(node: string): void {
    this.#paused.add(node)
  }

  resume(node: string): void {
    this.#paused.delete(node)
  }

  isPaused(node: string): boolean {
    return this.#paused.has(node)
  }

  path(from: string, to: string): Path {
    const key = direction(from, to)
    return {
      isCut: () => this.#cuts.has(key) || this.#paused.has(to),
      latencyMs: () => {
        const { minMs, maxMs, loss = 0 } = this.#latencies.get(key) ?? this.#defaultLatency
        let losses = 0
        while (loss > 0 && losses < 3 && this.#random.chance(loss)) losses++
        return this.#random.between(minMs, maxMs) + retransmitMs * (2 ** losses - 1)
      }
    }
  }
}

function direction(from: string, to: string): string {
  return JSON.stringify([from, to])
}
