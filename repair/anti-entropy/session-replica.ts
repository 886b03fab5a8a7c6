import type { TreeSnapshot } from '../../storage/merkle/tree-snapshot.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Version, Versions } from '../../storage/versions/version.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type { ReceiveOutcome } from '../ingest/ingest.ts'
import type { PartitionStanding } from '../standings.ts'

/** The 8-byte hash of a fact, in hexadecimal. */
export type FactName = string

/**
 * `table` is the report table that the session proves, `watermark` and `floor` are the sender's, `proofs` are the
 * proofs of other replica pairs, and `regions` is the sender's link in a chain of proofs. A damaged partition has a
 * `doubt` instead of a watermark, which covers the versions that the sender may have deleted.
 */
export type FactKind = 'table' | 'watermark' | 'proofs' | 'floor' | 'regions' | 'doubt'

/** The name of a fact and the partitions to which it applies. */
export interface FactOffer {
  readonly kind: FactKind
  readonly name: FactName
  readonly partitions: readonly number[]
}

/** The public part of a `TreeSnapshot`. */
export type PartitionSnapshot = Pick<TreeSnapshot, keyof TreeSnapshot>

/** A row without its large values. */
export interface ComparedRow {
  readonly key: ObjectKey
  readonly versions: Versions
  /** A 16-byte hash of the key and the object. */
  readonly entryDigest: Uint8Array
}

/** The rows of one leaf at one moment, in key order. */
export interface ComparedLeaf {
  readonly partition: number
  readonly leaf: number
  readonly entries: readonly ComparedRow[]
}

/** The versions of a row to ship. Null selects all. */
export interface RowToShip {
  readonly key: ObjectKey
  readonly dots: readonly Dot[] | null
}

/** A key and its canonical object, with all values. */
export interface ShippedRow {
  readonly key: ObjectKey
  readonly object: Uint8Array
  /** The row is part of a stream: its neighbours follow in key order, and the checksum of their page has verified it. */
  readonly isStreamed?: boolean
}

export interface RowSlice {
  readonly rows: readonly ShippedRow[]
  /** The row key at which to continue, or null at the end. */
  readonly next: Buffer | null
}

export interface SliceRequest {
  readonly partition: number
  readonly leafFrom: number
  /** The end of the range of leaves, exclusive. */
  readonly leafTo: number
  /** The row key at which to start, or null for the first. */
  readonly from: Buffer | null
  /** The slice ends with the row that exceeds this size. */
  readonly bytesMax: number
  readonly absence: AbsenceRule
}

/** Decides which versions either side may have collected. */
export interface AbsenceRule {
  /** The earlier of the two clocks, so that a value is shipped until it has expired on both sides. */
  readonly nowMs: number
  /** The shorter of the two grace periods. */
  readonly graceMs: number
  /** The peer's watermark of the partition, if it has offered one. */
  readonly watermark: FactName | null
}

/** Partitions that are equal on both sides up to the counters of a report table. */
export interface PreparedProof {
  readonly peer: string
  readonly partitions: readonly number[]
  readonly table: FactName
  /** The session was a catch-up, or the partitions are unsettled. The pair is not proven, and only watermarks are adopted. */
  readonly isOneWay: boolean
}

/** A proof for which both sides have synced. */
export interface ProofNote extends PreparedProof {
  /** The watermarks, floors and statements about regions that the peer offered when the partitions were opened. */
  readonly watermarks: readonly FactOffer[]
}

/** The facts that a session exchanges and consults, and the proofs that it records. */
export interface SessionFacts {
  /** Whether a version is dead and, with its causal context, at or below the join of both watermarks. */
  collectable(partition: number, version: Version, rule: AbsenceRule): boolean
  /** Whether the report table covers the dot. An unknown table covers every dot. */
  isReported(table: FactName, partition: number, dot: Dot): boolean
  /** Whether the watermark covers the dot. An unknown watermark covers every dot. */
  isAtOrBelow(watermark: FactName, dot: Dot): boolean

  /** Whether the content is known. If so, it is applied to the offer's partitions. */
  knows(offer: FactOffer): boolean
  /** Returns the content of a fact, or null if it is unknown. */
  fact(kind: FactKind, name: FactName): Uint8Array | null
  /** Errors: DecodeError if the content is malformed or does not match its name. */
  learn(offer: FactOffer, content: Uint8Array): void
  /**
   * Stages the intent to prove, because the peer may record and spread the proof before this node does. Returns the
   * partitions in which no corruption was found since `SessionReplica.offers`.
   */
  prepareProof(prepared: PreparedProof): readonly number[]
  /** Records the proof, and returns its partitions. Leaves out a partition that was voided meanwhile. */
  noteProof(note: ProofNote): readonly number[]
}

/** The local replica, as the initiator and the responder of a session use it. A rejected promise ends the session. */
export interface SessionReplica {
  readonly partitionCount: number
  /** The minimum time for which tombstones are kept. */
  readonly graceMs: number
  readonly facts: SessionFacts
  /** The replica shows only consistent keys, which lie in too many short ranges to be streamed. */
  readonly isForVotes: boolean

  /** Copies the trees. An entry is null if the tree is not loaded or the node does not replicate the partition. */
  snapshots(partitions: readonly number[]): Promise<readonly (PartitionSnapshot | null)[]>
  standingOf(partition: number): PartitionStanding
  /** Recomputes trees from the rows, for `full` mode. */
  verify(partitions: readonly number[]): Promise<void>

  /** Lists the leaves in the given order, without corrupt rows. */
  list(partition: number, leaves: readonly number[]): Promise<readonly ComparedLeaf[]>
  entryDigest(key: ObjectKey, objectHash: Uint8Array): Uint8Array
  /** Returns the current versions of a key if its row is in memory, as after a recent write. Otherwise it returns none. */
  held(key: ObjectKey): Versions
  /** Reads rows in the given order. If a wanted version was superseded, its row is read whole. A missing or corrupt row is null. */
  readRows(wanted: readonly RowToShip[]): Promise<readonly (ShippedRow | null)[]>
  /** Reads rows in key order, without collectable versions. */
  slice(request: SliceRequest): Promise<RowSlice>
  /** Whether the row belongs to an earlier generation of its bucket. It then counts as absent. */
  isDropped(key: ObjectKey): boolean

  /**
   * Ingests rows from the peer. Resolves when they are staged; they are durable after `sync`. The outcome of a row that
   * needs a peer check is a promise. Nothing is written once `isWanted` returns false.
   */
  receive(
    rows: readonly ShippedRow[],
    peer: string,
    isWanted: () => boolean,
    catchesUp: boolean
  ): Promise<readonly (ReceiveOutcome | Promise<ReceiveOutcome>)[]>
  /** Moves versions to the quarantine, after the peer has done the same. */
  quarantine(key: ObjectKey, dots: readonly Dot[]): Promise<void>
  /** Resolves when all staged writes are on disk, even with `durability: os`. */
  sync(): Promise<void>

  /**
   * Returns this node's facts about the partitions. Call it before taking their snapshots: corruption that is found
   * after this call prevents the proof.
   */
  offers(partitions: readonly number[], peer: string): readonly FactOffer[]
  /** Returns the partitions whose ballots have not been settled all the time since `offers`. They must not be proven. */
  unsettled(partitions: readonly number[]): readonly number[]
}

/** Prepares or records a proof, except that its unsettled partitions count as in a catch-up. Resolves with the recorded ones. */
export async function exceptUnsettled<Proof extends PreparedProof>(
  proof: Proof,
  unsettled: ReadonlySet<number>,
  record: (proof: Proof) => readonly number[]
): Promise<readonly number[]> {
  if (unsettled.size === 0) return record(proof)
  const groups = Map.groupBy(
    proof.partitions,
    (partition) => proof.isOneWay || unsettled.has(partition)
  )
  return [...groups]
    .flatMap(([isOneWay, partitions]) => record({ ...proof, partitions, isOneWay }))
    .sort((a, b) => a - b)
}
