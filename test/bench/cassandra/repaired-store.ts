import type { ClusterOptions } from '../cluster.ts'
import type { Send } from '../illness/open-loop.ts'

/** A full repair reads all rows again. An incremental one relies on what the store remembers. */
export const repairModes = ['incremental', 'full'] as const
export type RepairMode = (typeof repairModes)[number]

export interface StoreOptions extends ClusterOptions {
  readonly keys: number
  readonly valueBytes: number
  readonly connections: number
}

/** The keys with the numbers from `firstKey` to `firstKey + keys - 1`. */
export interface KeyRange {
  readonly firstKey: number
  readonly keys: number
}

/** Three nodes that hold all keys, and in which nothing but `repair` heals a replica. */
export interface RepairedStore {
  readonly name: string
  /** The processes that run now. */
  pids(): readonly number[]
  /** Writes the keys, and those of `send`. */
  fill(): Promise<void>
  /** Stops the third node, overwrites the keys on the other two, and starts it again. */
  makeStale(range: KeyRange): Promise<void>
  /** Whether the third node lacks what `makeStale` has written to the range. */
  isStale(range: KeyRange): Promise<boolean>
  /** Repairs the third node. Resolves with the seconds that the store itself reports. */
  repair(mode: RepairMode): Promise<number>
  /** A quorum request for a key that `makeStale` never touches. */
  readonly send: Send
}
