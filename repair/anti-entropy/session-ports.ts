/** What a session exchanges with its replica and with its peer. */

import type { MessageInitShape } from '@bufbuild/protobuf'
import { ascending } from '../../core/order.ts'
import type {
  InitiatorMessage,
  InitiatorMessageSchema,
  ResponderMessage,
  ResponderMessageSchema
} from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import type { TreeSnapshot } from '../../storage/merkle/tree-snapshot.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Versions } from '../../storage/versions/version.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'

/** One side of the call of a session. */
interface SessionStream<Incoming, Outgoing> {
  /** The bytes of the messages so far. Those of the chunks are counted apart. */
  readonly bytes: Readonly<Record<'sent' | 'received' | 'chunks', number>>
  /** Resolves when the call is over, for whatever reason. */
  readonly ended: Promise<void>
  /** Sends a message, and then `data` in chunks. Resolves when there is room for more, or when the call is over. */
  send(message: Outgoing, data?: readonly Uint8Array[]): Promise<void>
  /** Resolves with the next message, or with null after the last. Errors: CallError, DecodeError. */
  receive(): Promise<Incoming | null>
  /** Joins the chunks that follow a message. Errors: CallError, DecodeError. */
  receiveData(length: number): Promise<Buffer>
}

export type RequestFields = Exclude<
  MessageInitShape<typeof InitiatorMessageSchema>,
  InitiatorMessage
>
export type ResponseFields = Exclude<
  MessageInitShape<typeof ResponderMessageSchema>,
  ResponderMessage
>

export type ResponderStream = SessionStream<InitiatorMessage, ResponseFields>

export interface InitiatorStream {
  readonly messages: SessionStream<ResponderMessage, RequestFields>
  /** Tells the responder that no further request follows. */
  finish(): void
  cancel(): void
}

/**
 * The keys that a session sees. A catch-up for votes sees only the consistent keys, so a replica votes again long before it has
 * the rows of its other buckets (docs/internals/consistent.md#rules).
 */
export type SessionScope = 'allKeys' | 'consistentKeys'

/** The 8-byte hash of a fact, in hexadecimal. */
export type FactName = string

/**
 * `table` is the report table that the session proves, `watermark` and `floor` are the sender's, and `proofs` are the
 * proofs of other replica pairs. A damaged partition has a
 * `doubt` instead of a watermark, which covers the versions that the sender may have deleted.
 */
export type FactKind = 'table' | 'watermark' | 'proofs' | 'floor' | 'doubt'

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

/** Rows of one leaf at one moment: all of them, or those of some candidates and a remainder. */
export interface ComparedLeaf {
  readonly partition: number
  readonly leaf: number
  readonly entries: readonly ComparedRow[]
  /** The keys that were looked up. Missing if the leaf was listed whole. */
  readonly candidates?: readonly ObjectKey[]
  /** See `CandidateListing`. Missing if the leaf was listed whole, which leaves no remainder. */
  readonly remainder?: Uint8Array | null
}

/** The versions of a row to ship. */
export interface RowToShip {
  readonly key: ObjectKey
  readonly dots: readonly Dot[]
}

/** A key and its canonical object, with all values. */
export interface ShippedRow {
  readonly key: ObjectKey
  readonly object: Uint8Array
  /** The row is part of a fill: its neighbours follow in key order, and the checksum of their page has verified it. */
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
  /** The watermarks and floors that the peer offered when the partitions were opened. */
  readonly watermarks: readonly FactOffer[]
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
    .sort(ascending)
}

/** The levels of a Merkle tree from the top, and the rows below them. */
export const descentLevels = ['roots', 'subtrees', 'branches', 'leaves', 'rows'] as const

export type DescentLevel = (typeof descentLevels)[number]

/** Is told what a session finds, in order to explain it. Tree nodes are numbered across partitions, as in descent.ts. */
export interface SessionObserver {
  /** The session has compared `count` hashes of a level, and those of the nodes `differing` were not equal. */
  compared(level: Exclude<DescentLevel, 'rows'>, count: number, differing: readonly number[]): void
  comparedRows(count: number): void
  /** The peer or this node lacked a version of a key. A dry run does not learn the name of a key that only the peer has. */
  found(key: ObjectKey | { readonly leaf: number }, lacking: 'peer' | 'self'): void
}
