import type { ListChange } from '../../storage/rows/watermark-store.ts'

export interface WatermarksOptions {
  readonly selfId: string
  readonly partitions: number
  readonly replicasOf: (partition: number) => readonly string[]
  /** Whether there may be replicas that `replicasOf` omits, because the cluster metadata was lost. */
  readonly isRingUnknown: () => boolean
  /**
   * Whether a membership change is under way. Proofs then conclude nothing, because a reported write may lie only
   * in the rows of a former replica.
   */
  readonly isChanging: () => boolean
  /** Whether no operator has declared the member dead. */
  readonly isLiving: (id: string) => boolean
  /** The region in which a member holds replicas. */
  readonly countedRegionOf: (id: string) => string
  /** Persists a change, after all rows staged so far. */
  readonly onChange: (change: WatermarkChange) => void
  /** Stages the changes that `onChange` has deferred. */
  readonly flush: () => void
  /** Called when the partition has been equal with every other replica since startup. May repeat. */
  readonly onInSync: (partition: number) => void
}

export type WatermarkChange = 'table' | { readonly archive: Buffer } | ListChange

/** Values by list name and partition. */
export type PartitionLists<T> = ReadonlyMap<string, Map<number, T>>
