import { create, toBinary } from '@bufbuild/protobuf'
import { LRUCache } from 'lru-cache'
import { ownBytes } from '../../core/bytes.ts'
import { mark } from '../../core/coverage-marks.ts'
import { checkInput, notReady } from '../../core/errors.ts'
import { batchBytesMax } from '../../core/limits.ts'
import { batches } from '../../core/lists.ts'
import { decodeMessage } from '../../core/protobuf.ts'
import { RelayedProofsSchema } from '../../proto/gen/anneal/peer/v1/tombstones_pb.ts'
import { keptUntilMs, type Version } from '../../storage/versions/version.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type {
  AbsenceRule,
  FactKind,
  FactOffer,
  PreparedProof,
  ProofNote
} from '../anti-entropy/session-ports.ts'
import { makePair, type PairProof } from './replica-proofs.ts'
import { nameOfTable, packTable, type ReportTable, unpackTable } from './report-table.ts'
import {
  coversVersion,
  decodeWatermark,
  descendsWatermark,
  encodeWatermark,
  isAtOrBelow,
  joinWatermarks,
  nameOfContent,
  nameOfWatermark,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'
import type { Watermarks } from './watermarks.ts'

const factsKeptMax = 64
/** The most tables, and the most proofs, that a peer may relay at once. */
const relayedMax = 4096

/** The facts that a session exchanges and consults, and the proofs that it records. */
export type SessionFacts = Pick<
  WatermarkFacts,
  | 'collectable'
  | 'isReported'
  | 'isAtOrBelow'
  | 'knows'
  | 'fact'
  | 'learn'
  | 'prepareProof'
  | 'noteProof'
>

/** The keys that sessions cover. Those for `consistentKeys` offer and adopt only the watermark of these keys. */
type SessionScope = 'allKeys' | 'consistentKeys'

/**
 * Connects anti-entropy sessions to the watermarks. A session offers tables, watermarks and relayed
 * proofs by name, transfers the unknown ones, and records its own proof at the end.
 */
export class WatermarkFacts {
  readonly #watermarks: Watermarks
  readonly #scope: SessionScope
  /** The facts that sessions have recently offered or received, by name. */
  readonly #tables = new LRUCache<string, ReportTable>({ max: factsKeptMax })
  readonly #relayed = new LRUCache<string, Uint8Array>({ max: factsKeptMax })
  /** Tables with an archive that this node lacked when it received them. */
  readonly #incomplete = new WeakSet<ReportTable>()
  /** By `pairKey`: the partition's `voidCount` at the start of the latest session. */
  readonly #voidsAtStart = new Map<string, number>()
  /** By peer and partition: the watermark that this node has offered in the latest session. */
  readonly #offered = new Map<string, Map<number, WatermarkVector>>()

  constructor(watermarks: Watermarks, scope: SessionScope = 'allKeys') {
    this.#watermarks = watermarks
    this.#scope = scope
  }

  /**
   * Whether this node has no proof with the peer since its start, or since damage. Equal rows are not enough, because a session
   * proves nothing while the partition's ballots are unsettled.
   */
  lacksProof(peer: string, partition: number): boolean {
    return !this.#watermarks.sessions.isProvenWith(peer, partition)
  }

  /** Whether the watermark has risen since the latest session with the peer began. Another session lets the peer adopt it. */
  hasNewWatermark(peer: string, partition: number): boolean {
    const offered = this.#offered.get(peer)?.get(partition) ?? noWatermark
    return !descendsWatermark(offered, this.#vectorOf(partition))
  }

  /** Begins a session with the peer, and returns the facts that this node offers. The first is its table of reports. */
  offers(partitions: readonly number[], peer: string): readonly FactOffer[] {
    const watermarks = this.#watermarks
    for (const partition of partitions) {
      this.#offered
        .getOrInsertComputed(peer, () => new Map())
        .set(partition, this.#vectorOf(partition))
      const times = watermarks.sessions.voidCount(partition)
      if (times > 0) this.#voidsAtStart.set(pairKey(peer, partition), times)
    }
    const { table } = watermarks.reports
    this.#tables.set(nameOfTable(table), table)
    const offers: FactOffer[] = [{ kind: 'table', name: nameOfTable(table), partitions }]
    for (const [vector, group] of Map.groupBy(partitions, (one) => this.#vectorOf(one))) {
      if (vector.size === 0) continue
      offers.push({ kind: 'watermark', name: nameOfWatermark(vector), partitions: group })
    }
    for (const [vector, group] of Map.groupBy(partitions, (one) => watermarks.doubt(one))) {
      if (vector === null || vector.size === 0) continue
      const name = nameOfWatermark(watermarks.remember(vector))
      offers.push({ kind: 'doubt', name, partitions: group })
    }
    if (this.#scope === 'consistentKeys') return offers
    for (const [vector, group] of Map.groupBy(partitions, (one) => watermarks.keptFloor(one))) {
      const ahead = group.filter((one) => !descendsWatermark(watermarks.vector(one), vector))
      if (ahead.length === 0) continue
      offers.push({ kind: 'floor', name: nameOfWatermark(vector), partitions: ahead })
    }
    return [...offers, ...this.#proofOffers(partitions, peer)]
  }

  /** Applies an offered fact if its content is known here, and returns whether it is. */
  knows({ kind, name, partitions }: FactOffer): boolean {
    if (kind === 'table') {
      const { table } = this.#watermarks.reports
      const known = nameOfTable(table) === name ? table : this.#tables.get(name)
      if (known !== undefined) this.#tables.set(name, known)
      return known !== undefined
    }
    const content = this.fact(kind, name)
    if (content !== null) this.learn({ kind, name, partitions }, content)
    return content !== null
  }

  /** Returns the content of a fact, or null if it is unknown. */
  fact(kind: FactKind, name: string): Uint8Array | null {
    switch (kind) {
      case 'table': {
        const table = this.#tables.get(name)
        return table === undefined ? null : packTable(table)
      }
      case 'proofs':
        return this.#relayed.get(name) ?? null
      case 'watermark':
      case 'floor':
      case 'doubt': {
        const vector = this.#watermarks.vectorNamed(name)
        return vector === null ? null : encodeWatermark(vector)
      }
    }
  }

  /** Applies a fact that a peer has sent. Errors: DecodeError if the content is malformed or does not match its name. */
  learn({ kind, name, partitions }: FactOffer, content: Uint8Array): void {
    const watermarks = this.#watermarks
    checkInput(nameOfContent(content) === name, `${kind} fact does not match its name`)
    switch (kind) {
      case 'table': {
        const table = unpackTable(content)
        if (watermarks.reports.missingArchives(table).length > 0) this.#incomplete.add(table)
        watermarks.reports.learn(table)
        this.#tables.set(name, table)
        break
      }
      case 'proofs':
        this.#hearRelayedProofs(partitions, content)
        this.#relayed.set(name, ownBytes(content))
        break
      case 'watermark': {
        const vector = watermarks.vectorNamed(name) ?? decodeWatermark(content)
        for (const partition of partitions) watermarks.ofPeers.hear(partition, vector)
        break
      }
      case 'floor':
      case 'doubt':
        watermarks.remember(decodeWatermark(content))
    }
  }

  #hearRelayedProofs(partitions: readonly number[], content: Uint8Array): void {
    const relayed = decodeMessage(RelayedProofsSchema, content)
    checkInput(
      Math.max(relayed.tables.length, relayed.proofs.length) <= relayedMax,
      'too many proofs are relayed'
    )
    const tables = relayed.tables.map(
      (one) => this.#tables.get(nameOfContent(one)) ?? unpackTable(one)
    )
    for (const { a, b, tableIndex } of relayed.proofs) {
      const table = tables[tableIndex]
      checkInput(table !== undefined, 'relayed proof refers to a missing table')
      this.#watermarks.hearProof({ pair: makePair(a, b), table, partitions })
    }
  }

  /** Whether the named table reports the write, so that a difference in it prevents the proof. True if the table is not fully known. */
  isReported(name: string, partition: number, dot: Dot): boolean {
    const table = this.#tables.get(name)
    if (table === undefined || this.#incomplete.has(table)) return true
    return isAtOrBelow(this.#watermarks.reports.vectorAt(table, partition), dot)
  }

  /** Whether the named watermark covers the write. True if that watermark is unknown. */
  isAtOrBelow(name: string, dot: Dot): boolean {
    const vector = this.#watermarks.vectorNamed(name)
    return vector === null || isAtOrBelow(vector, dot)
  }

  /** Whether either side may have collected the version: it is dead, and the join of both watermarks covers it. */
  collectable(partition: number, version: Version, rule: AbsenceRule): boolean {
    if (rule.nowMs < keptUntilMs(version, rule.graceMs)) return false
    const theirs = rule.watermark ? this.#watermarks.vectorNamed(rule.watermark) : null
    return coversVersion(joinWatermarks(this.#vectorOf(partition), theirs ?? noWatermark), version)
  }

  /**
   * Stages the intent to prove, because the peer may record and spread the proof before this node does. Returns the
   * partitions in which no corruption was found since `offers`.
   *
   * Throws `not_ready` if the table is not fully known: the peer alone would record the proof, and this node would then
   * take its disk for an old copy.
   */
  prepareProof({ peer, partitions, table: name, isOneWay }: PreparedProof): readonly number[] {
    const table = this.#tables.get(name)
    if (table === undefined) {
      throw notReady('the session took too long to record its proof; retry')
    }
    if (this.#watermarks.reports.missingArchives(table).length > 0) {
      mark('a table with missing archives is not proven')
      throw notReady(`reports from node ${peer} are still incomplete; retry`)
    }
    const valid = this.#unvoided(partitions, peer)
    if (!isOneWay) this.#watermarks.prepareProof(valid, peer, table)
    return valid
  }

  /**
   * Records the proof, adopts what the peer offered before the session, and returns the proven partitions. It leaves out a
   * partition that was voided meanwhile. After a one-way session, the peer may still lack rows, so the pair has no proof.
   */
  noteProof(note: ProofNote): readonly number[] {
    const { peer, partitions, isOneWay } = note
    const table = this.#tables.get(note.table)
    if (table === undefined) return []
    const equal = new Set(this.#unvoided(partitions, peer))
    if (!isOneWay) this.#watermarks.noteProof([...equal], peer, table)
    for (const offer of note.watermarks) {
      const proven = offer.partitions.filter((partition) => equal.has(partition))
      this.#adoptVector(offer, proven, table)
    }
    return [...equal]
  }

  /** Adopts a watermark or a floor of the peer in the proven partitions. */
  #adoptVector({ kind, name }: FactOffer, proven: readonly number[], table: ReportTable): void {
    const watermarks = this.#watermarks
    const vector = watermarks.vectorNamed(name)
    if (vector === null) return
    for (const partition of proven) {
      if (this.#scope === 'consistentKeys') {
        if (kind === 'watermark') watermarks.joinForVotes(partition, vector, table)
      } else if (kind === 'watermark') watermarks.join(partition, vector, table)
      else if (kind === 'floor') watermarks.joinFloor(partition, vector, table)
    }
  }

  /** The watermark of the keys that the sessions cover. */
  #vectorOf(partition: number): WatermarkVector {
    if (this.#scope === 'consistentKeys') return this.#watermarks.vectorForVotes(partition)
    return this.#watermarks.vector(partition)
  }

  /** The partitions in which nothing has voided the session. */
  #unvoided(partitions: readonly number[], peer: string): number[] {
    return partitions.filter((partition) => {
      const before = this.#voidsAtStart.get(pairKey(peer, partition)) ?? 0
      return before === this.#watermarks.sessions.voidCount(partition)
    })
  }

  /** Returns one offer for each group of partitions with the same proofs to relay. */
  #proofOffers(partitions: readonly number[], peer: string): FactOffer[] {
    const offers = new Map<string, FactOffer & { partitions: number[] }>()
    for (const partition of partitions) {
      const proofs = this.#watermarks.proofsFor(peer, partition)
      if (proofs.length === 0) continue
      const names = proofs.map(({ pair, table }) => `${pair.a} ${pair.b} ${nameOfTable(table)}`)
      const offer = offers.getOrInsertComputed(names.sort().join(), () => {
        const content = encodeRelayedProofs(proofs)
        const name = nameOfContent(content)
        this.#relayed.set(name, content)
        return { kind: 'proofs' as const, name, partitions: [] }
      })
      offer.partitions.push(partition)
    }
    return [...offers.values()]
  }
}

/** Encodes as many proofs for a peer as fit into a message. Proofs with the same table share one copy of it. */
function encodeRelayedProofs(known: readonly Omit<PairProof, 'partitions'>[]): Buffer {
  const all = new Map(known.map(({ table }) => [nameOfTable(table), packTable(table)]))
  const [fitting] = batches(all, batchBytesMax, ([, packed]) => packed.length)
  const tables = new Map(fitting)
  const names = [...tables.keys()]
  const proofs = known
    .map(({ pair: { a, b }, table }) => ({ a, b, tableIndex: names.indexOf(nameOfTable(table)) }))
    .filter(({ tableIndex }) => tableIndex >= 0)
  const message = create(RelayedProofsSchema, { tables: [...tables.values()], proofs })
  return ownBytes(toBinary(RelayedProofsSchema, message))
}

/** The key under which facts about one peer and one partition are kept. */
function pairKey(peer: string, partition: number): string {
  return `${peer} ${partition}`
}
