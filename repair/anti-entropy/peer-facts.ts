import { noBytes } from '../../core/bytes.ts'
import {
  type Fact,
  FactKind,
  type RootsRequest,
  type RootsResponse
} from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { partitionsMax } from '../../ring/ring-position.ts'
import { hashObject } from '../../storage/versions/version.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type { SessionReplica } from './anti-entropy-replica.ts'
import { checkMessage, decodeRanges, encodeRanges } from './column-codec.ts'
import { type LeafContent, presentVersions } from './leaf-content.ts'
import type {
  AbsenceRule,
  ComparedLeaf,
  ComparedRow,
  FactName,
  FactOffer
} from './session-ports.ts'

type FactId = Pick<FactOffer, 'kind' | 'name'>

/** The most bytes of facts in one message. Further facts wait for the next message. */
const factBytesMax = 128 * 1024
/** Enough for a table and a watermark for each partition of the largest cluster. */
const offeredPartitionsMax = 2 * partitionsMax
const requestedMax = 3 * partitionsMax

/** Tracks the report tables, watermarks and proofs that the peer of one session offers and requests. */
export class PeerFacts {
  readonly #replica: SessionReplica
  #offers: readonly FactOffer[] = []
  #age = { nowMs: 0, graceMs: 0 }
  readonly #watermarkOf = new Map<number, FactName>()
  readonly #doubtOf = new Map<number, FactName>()
  readonly #requestedByPeer = new Map<string, FactId>()
  readonly #attempts = new Map<string, number>()
  /** Whether `wanted` has found nothing since the latest offers and facts. Its search applies each offer to all its partitions. */
  #isComplete = false

  constructor(replica: SessionReplica) {
    this.#replica = replica
  }

  get watermarks(): readonly FactOffer[] {
    return this.#offers.filter(({ kind }) => kind !== 'table' && kind !== 'proofs')
  }

  /** Records the peer's clock and offers. `nowMs` is this node's wall clock. Errors: DecodeError. */
  opened(open: RootsRequest | RootsResponse, nowMs: number): void {
    checkMessage(open.nowMs <= Number.MAX_SAFE_INTEGER, 'the clock is out of range')
    const newer = decodeOffers(open.offers)
    // Merges two lists of offers. A newer offer replaces all older ones for its partitions: a peer that has found damage
    // since the last pass offers no floor, and its former one does not hold for the new snapshot.
    const replaced = new Set(newer.flatMap(({ partitions }) => partitions))
    this.#offers = [
      ...filterOffers(this.#offers, (partition) => !replaced.has(partition)),
      ...newer
    ]
    for (const { kind, name, partitions } of this.#offers) {
      if (kind !== 'watermark' && kind !== 'doubt') continue
      const names = kind === 'watermark' ? this.#watermarkOf : this.#doubtOf
      for (const partition of partitions) names.set(partition, name)
    }
    this.#isComplete = false
    this.#age = {
      nowMs: Math.min(nowMs, Number(open.nowMs)),
      graceMs: Math.min(this.#replica.graceMs, Number(open.graceMs))
    }
  }

  /**
   * Returns the rule for rows that are read `elapsedMs` after the opening. Collection goes on during a session, so a
   * rule with the clocks of the opening would ship the versions that one side has collected since.
   */
  absenceIn(partition: number, elapsedMs = 0): AbsenceRule {
    const { nowMs, graceMs } = this.#age
    const watermark = this.#watermarkOf.get(partition) ?? null
    return { watermark, nowMs: nowMs + elapsedMs, graceMs }
  }

  /** Returns what the session sees of a leaf that was listed `elapsedMs` after the opening. */
  contentOf({ partition, entries }: ComparedLeaf, elapsedMs: number): LeafContent {
    const replica = this.#replica
    const rule = this.absenceIn(partition, elapsedMs)
    const rows: ComparedRow[] = []
    const collectable: ComparedRow[] = []
    for (const row of entries) {
      const { key } = row
      if (replica.isDropped(key)) continue
      const versions = presentVersions(replica.facts, partition, row.versions, rule)
      if (versions === row.versions) {
        rows.push(row)
        continue
      }
      collectable.push(row)
      if (versions.length === 0) continue
      rows.push({ key, versions, entryDigest: replica.entryDigest(key, hashObject(versions)) })
    }
    return { rows, collectable }
  }

  /** Whether the dot may be at or below the peer's watermark, or the one that it had before it found damage. */
  mayHaveDeleted(partition: number, dot: Dot): boolean {
    const name = this.#doubtOf.get(partition) ?? this.#watermarkOf.get(partition)
    return name !== undefined && this.#replica.facts.isAtOrBelow(name, dot)
  }

  /** Whether the peer has offered a watermark for the partition whose content has yet to arrive. */
  awaitsWatermark(partition: number): boolean {
    const name = this.#watermarkOf.get(partition)
    return name !== undefined && this.#replica.facts.fact('watermark', name) === null
  }

  /** Learns each fact once, for all partitions of its offers. Ignores facts without an offer. Errors: DecodeError. */
  learn(facts: readonly Fact[]): void {
    if (facts.length === 0) return
    this.#isComplete = false
    const offered = Map.groupBy(this.#offers, keyOf)
    for (const fact of facts) {
      const id = decodeId(fact)
      const partitions = offered.get(keyOf(id))?.flatMap((offer) => offer.partitions)
      offered.delete(keyOf(id))
      if (partitions !== undefined)
        this.#replica.facts.learn({ ...id, partitions }, fact.content ?? noBytes)
    }
  }

  /** Returns requests for the offered facts that this node lacks, at most `attemptsMax` times for each. */
  wanted(attemptsMax = Infinity) {
    if (this.#isComplete) return []
    const wanted = new Map<string, FactId>()
    for (const offer of this.#offers) {
      const key = keyOf(offer)
      const attempts = this.#attempts.get(key) ?? 0
      if (wanted.has(key) || attempts >= attemptsMax || this.#replica.facts.knows(offer)) continue
      if (this.#attempts.size < requestedMax) this.#attempts.set(key, attempts + 1)
      wanted.set(key, offer)
    }
    this.#isComplete = wanted.size === 0
    return [...wanted.values()].map(encodeId)
  }

  /**
   * Queues the facts that the peer requests. Requests beyond the limit wait for the next session. Errors: DecodeError.
   */
  requested(facts: readonly Fact[]): void {
    const ids = facts.slice(0, requestedMax - this.#requestedByPeer.size).map(decodeId)
    for (const id of ids) this.#requestedByPeer.set(keyOf(id), id)
  }

  /** Returns as many requested facts as fit one message. */
  takeRequested() {
    const facts = []
    let bytes = 0
    for (const [key, id] of this.#requestedByPeer) {
      if (bytes >= factBytesMax) break
      this.#requestedByPeer.delete(key)
      const content = this.#replica.facts.fact(id.kind, id.name)
      if (content === null) continue
      bytes += content.length
      facts.push({ ...encodeId(id), content })
    }
    return facts
  }
}

/** Removes the other partitions from the offers, and drops offers that are left empty. */
export function filterOffers(
  offers: readonly FactOffer[],
  keeps: (partition: number) => boolean
): FactOffer[] {
  return offers
    .map((offer) => ({ ...offer, partitions: offer.partitions.filter(keeps) }))
    .filter(({ partitions }) => partitions.length > 0)
}

/** Encodes the offers up to the first one that exceeds the limit of a message. */
export function encodeOffers(offers: readonly FactOffer[]) {
  let room = offeredPartitionsMax
  return offers.flatMap((offer) => {
    room -= offer.partitions.length
    return room < 0 ? [] : { ...encodeId(offer), partitionRanges: encodeRanges(offer.partitions) }
  })
}

function decodeOffers(offers: readonly Fact[]): FactOffer[] {
  let room = offeredPartitionsMax
  return offers.map((offer) => {
    const partitions = decodeRanges(offer.partitionRanges)
    room -= partitions.length
    checkMessage(room >= 0, 'the offers name too many partitions')
    return { ...decodeId(offer), partitions }
  })
}

const kinds = ['table', 'watermark', 'proofs', 'floor', 'doubt'] as const
const wireKinds = {
  table: FactKind.TABLE,
  watermark: FactKind.WATERMARK,
  proofs: FactKind.PROOFS,
  floor: FactKind.FLOOR,
  doubt: FactKind.DOUBT
}

function encodeId({ kind, name }: FactId) {
  return { kind: wireKinds[kind], name: BigInt(`0x${name}`) }
}

function decodeId(fact: Fact): FactId {
  const kind = kinds.find((known) => wireKinds[known] === fact.kind)
  checkMessage(kind !== undefined, 'a fact has an unknown kind')
  return { kind, name: fact.name.toString(16).padStart(16, '0') }
}

function keyOf({ kind, name }: FactId): string {
  return `${kind} ${name}`
}
