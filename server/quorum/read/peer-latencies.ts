import { LatencyHistogram } from '../../../core/latency-histogram.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'

const speculationPercentile = 0.99
const speculationMinMs = 5
const speculationMaxMs = 1000
const latencyWindow = 2048
const percentileEvery = 32

/** How long the latest reads from one peer have taken. */
class PeerLatency {
  readonly histogram = new LatencyHistogram()
  /** Few of these reads have taken longer. */
  slowMs = 0
  #replies = 0

  observe(durationMs: number): void {
    if (this.#replies++ % latencyWindow === 0) this.histogram.reset()
    this.histogram.observe(durationMs)
    if (this.#replies < percentileEvery || this.#replies % percentileEvery === 0) {
      this.slowMs = this.histogram.percentileMs(speculationPercentile)
    }
  }
}

/** Measures how long each peer in this region takes for one kind of read. */
export class PeerLatencies {
  readonly #context: Pick<CoordinatorContext, 'peers' | 'cluster'>
  readonly #latencies = new Map<string, PeerLatency>()

  constructor(context: Pick<CoordinatorContext, 'peers' | 'cluster'>) {
    this.#context = context
  }

  /** The latest reads from all these peers. */
  get histogram(): LatencyHistogram {
    const all = new LatencyHistogram()
    for (const { histogram } of this.#latencies.values()) all.add(histogram)
    return all
  }

  observe(peer: string, durationMs: number): void {
    if (this.#context.cluster.isFar(peer)) return
    this.#latencies.getOrInsertComputed(peer, () => new PeerLatency()).observe(durationMs)
  }

  /**
   * How long a read waits for the replicas that it has asked, before it asks more. That follows the fastest of the `replicas`.
   * Otherwise the answers of a slow replica would raise the delay until no read passes it by.
   */
  speculationDelayMs(replicas: Iterable<string>, asked: Iterable<string>): number {
    const { peers, cluster } = this.#context
    let farMs = 0
    for (const id of asked) {
      if (cluster.isFar(id)) farMs = Math.max(farMs, peers.roundTripTo(id).boundMs)
    }
    let fastestMs: number | null = null
    for (const id of replicas) {
      const slowMs = this.#latencies.get(id)?.slowMs
      if (slowMs !== undefined) fastestMs = Math.min(fastestMs ?? slowMs, slowMs)
    }
    return farMs + Math.min(speculationMaxMs, Math.max(speculationMinMs, 2 * (fastestMs ?? 0)))
  }
}
