import { type Pair, type PairProof, PairProofs } from './pair-proofs.ts'
import { joinWatermarks, noWatermark, type WatermarkVector } from './watermark-vector.ts'

/** What has to be written down after something about a doubt has changed. */
export type DoubtChange =
  | { readonly kind: 'doubts'; readonly partitions: readonly number[] }
  | { readonly kind: 'kept'; readonly pair: Pair; readonly partitions: readonly number[] }

/**
 * Where rows were found damaged, and not all own pairs have been proven since: what this node could answer for without
 * that damage.
 */
export class Doubts {
  readonly #vectors = new Map<number, WatermarkVector>()
  /** What was proven of own pairs, and counts no more; empty where nothing was. */
  readonly kept: PairProofs
  readonly #onChange: (change: DoubtChange) => void

  constructor(partitions: number, onChange: (change: DoubtChange) => void) {
    this.kept = new PairProofs(partitions)
    this.#onChange = onChange
  }

  /** Null where nothing is in doubt. */
  about(partition: number): WatermarkVector | null {
    return this.#vectors.get(partition) ?? null
  }

  restore(partition: number, undamaged: WatermarkVector): void {
    this.#vectors.set(partition, undamaged)
  }

  /** Damage was found, there or once more; until now this node could answer for `floor`. */
  begin(partition: number, floor: WatermarkVector): void {
    this.#vectors.set(partition, joinWatermarks(this.about(partition) ?? noWatermark, floor))
    this.#onChange({ kind: 'doubts', partitions: [partition] })
  }

  keep(proof: PairProof): void {
    const partitions = this.kept.note(proof)
    if (partitions.length > 0) this.#onChange({ kind: 'kept', pair: proof.pair, partitions })
  }

  raise(partition: number, proven: WatermarkVector): void {
    const before = this.about(partition)
    if (before === null) return
    const after = joinWatermarks(before, proven)
    if (after === before) return
    this.#vectors.set(partition, after)
    this.#onChange({ kind: 'doubts', partitions: [partition] })
  }

  end(partition: number, own: readonly Pair[]): void {
    if (!this.#vectors.delete(partition)) return
    this.#onChange({ kind: 'doubts', partitions: [partition] })
    for (const pair of own) {
      if (this.kept.drop(pair, partition))
        this.#onChange({ kind: 'kept', pair, partitions: [partition] })
    }
  }
}
