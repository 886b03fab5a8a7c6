import type { Clock } from '../../core/ports.ts'
import type { KnownReports } from './known-reports.ts'
import type { PartitionVectors } from './partition-vectors.ts'
import { makePair, type ReplicaPair, type ReplicaProofs } from './replica-proofs.ts'
import { emptyTable } from './report-table.ts'
import { descendsWatermark } from './watermark-vector.ts'
import type { WatermarksOptions } from './watermarks-options.ts'

interface WatermarkLagOptions extends Pick<WatermarksOptions, 'selfId' | 'isChanging'> {
  readonly reports: KnownReports
  readonly proofs: ReplicaProofs
  readonly vectors: Pick<PartitionVectors, 'get'>
}

/** Tells the scheduler and the operator what holds a watermark up. It changes nothing. */
export class WatermarkLag {
  readonly #options: WatermarkLagOptions

  constructor(options: WatermarkLagOptions) {
    this.#options = options
  }

  /** The pairs that keep the watermark below the reports: those without any proof, and those with an old one. */
  pairsIn(partition: number): Record<'pairsWithoutProof' | 'laggingPairs', readonly ReplicaPair[]> {
    const { proofs, reports } = this.#options
    const reported = reports.vector(partition)
    const groups = Object.groupBy(proofs.pairs(partition), (pair) => {
      if (proofs.recorded.tableOf(pair, partition) === emptyTable) return 'unproven'
      return descendsWatermark(proofs.provenBy([pair], partition), reported)
        ? 'current'
        : 'outdated'
    })
    return { pairsWithoutProof: groups.unproven ?? [], laggingPairs: groups.outdated ?? [] }
  }

  /** The members that have never reported. Their writes cannot be proven. */
  withoutReport(members: readonly string[]): string[] {
    const heard = new Set([...this.#options.reports.table.values()].map(({ member }) => member))
    return members.filter((member) => !heard.has(member))
  }

  /** Whether a session with the peer could bring the watermark closer to the reports. */
  awaitsProof(peer: string, partition: number, isAllUp: boolean): boolean {
    const { selfId, reports, proofs, isChanging } = this.#options
    if (!reports.isCoveredBy(proofs.recorded.tableOf(makePair(selfId, peer), partition)))
      return true
    return isAllUp && !isChanging() && !this.#isAtReports(partition)
  }

  #isAtReports(partition: number): boolean {
    const { vectors, reports } = this.#options
    return descendsWatermark(vectors.get('watermark', partition), reports.vector(partition))
  }
}

/** Tracks, as an upper bound, how long the watermark of each partition has been held up. */
export class WatermarkAges {
  readonly #clock: Clock
  readonly #startedMs: number
  readonly #sinceMs = new Map<number, number>()

  constructor(clock: Clock) {
    this.#clock = clock
    this.#startedMs = clock.monotonic()
  }

  /** Call when the watermark rises or is seen to be current. */
  reset(partition: number): void {
    this.#sinceMs.set(partition, this.#clock.monotonic())
  }

  lagSeconds(partition: number): number {
    const sinceMs = this.#sinceMs.get(partition) ?? this.#startedMs
    return (this.#clock.monotonic() - sinceMs) / 1000
  }
}
