import type { Placement } from './layout.ts'
import type { Replication } from './replication.ts'

export interface RingOptions {
  /** A power of two up to 65536, fixed for the life of a cluster. */
  readonly partitions: number
  readonly replication: Replication
}

/** The placement of all partitions in one ring epoch. It is immutable. */
export interface Ring {
  /** The ring epoch, a digest of the ring's inputs. Equal epochs mean equal rings. */
  readonly epoch: string
  readonly partitions: number
  /** How far the newest layout has come. See `LayoutState`. */
  readonly phase: 'filling' | 'joint' | 'handover' | 'settled'
  /** The layouts in which a request needs its quorum, the oldest first. */
  readonly inForce: readonly Placement[]
  readonly filling: Placement | null
  /** The numbers of replicas of the newest layout in force. */
  readonly replication: Replication
  /** The members of these layouts that were declared dead. The lists below omit them. */
  readonly dead: ReadonlySet<string>
  /** The first replica of each partition; empty if no member can hold data. */
  readonly owners: readonly string[]
  /** The sorted ids of the members, including the members of the layout that is being filled. */
  readonly memberIds: readonly string[]
  /** The replicas in all layouts in force, the owner first. Too few members give a shorter list. */
  replicas(partition: number): readonly string[]
  /** The further replicas in the layout that is being filled. They get writes, but do not count. */
  pending(partition: number): readonly string[]
  /** Whether the node is a replica or a pending one. */
  holds(partition: number, id: string): boolean
  /** The members of the layouts in force: the replicas, then the fallbacks in order. */
  preferenceList(partition: number): readonly string[]
}
