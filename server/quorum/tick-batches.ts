import { latin1Of } from '../../core/bytes.ts'
import { getOrCreate } from '../../core/maps.ts'
import type { Timers } from '../../core/ports.ts'
import type { Ring } from '../../ring/ring.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'

/** The reads or writes that share one plan. */
export type Batch<Item> = readonly [Item, ...Item[]]

/**
 * Gathers the reads or writes of one event-loop tick, and runs them in batches at its end. A lone request waits for no other,
 * because its messages would not leave before the end of the tick anyway.
 */
export class TickBatches<Item> {
  readonly #timers: Pick<Timers, 'atEndOfTick'>
  readonly #batchIdOf: (item: Item) => string
  readonly #run: (batch: Batch<Item>) => void
  readonly #waiting: Item[] = []

  /** `batchIdOf` is called just before `run`, so both see the same ring. `run` must not throw. */
  constructor(
    timers: Pick<Timers, 'atEndOfTick'>,
    batchIdOf: (item: Item) => string,
    run: (batch: Batch<Item>) => void
  ) {
    this.#timers = timers
    this.#batchIdOf = batchIdOf
    this.#run = run
  }

  add(item: Item): void {
    this.#waiting.push(item)
    if (this.#waiting.length === 1) this.#timers.atEndOfTick(() => this.#runAll())
  }

  #runAll(): void {
    const batches = Map.groupBy(this.#waiting.splice(0), this.#batchIdOf)
    // A group is never empty.
    for (const batch of batches.values()) this.#run(batch as [Item, ...Item[]])
  }
}

/** For each ring, the replicas of each partition as a text. */
const replicaTexts = new WeakMap<Ring, string[]>()

/** Returns a text that is equal for two keys if they have the same stored bucket, and the same replicas in every layout in force. */
export function placementIdOf(ring: Ring, partition: number, { bucket }: ObjectKey): string {
  const texts = getOrCreate(replicaTexts, ring, () => [])
  texts[partition] ??= ring.inForce
    .map(({ replicas }) => replicas[partition]?.toSorted().join(','))
    .join(';')
  return `${texts[partition]} ${latin1Of(bucket)}`
}
