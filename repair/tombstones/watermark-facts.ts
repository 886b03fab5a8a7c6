import { create, toBinary } from '@bufbuild/protobuf'
import { LRUCache } from 'lru-cache'
import { ownBytes } from '../../core/bytes.ts'
import { mark } from '../../core/coverage-marks.ts'
import { checkInput, DecodeError, notReady } from '../../core/errors.ts'
import { getOrCreate } from '../../core/maps.ts'
import { decodeMessage } from '../../core/protobuf.ts'
import { RelayedProofsSchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { deadForMs, type Version } from '../../storage/versions/version.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type {
  AbsenceRule,
  FactKind,
  FactOffer,
  PreparedProof,
  ProofNote
} from '../anti-entropy/session-replica.ts'
import type { Standings } from '../standings.ts'
import { makePair } from './pair-proofs.ts'
import type { RegionStatement } from './region-chain.ts'
import { decodeStatement, encodeStatement, fingerprintOf } from './region-statement-codec.ts'
import type { ReportTable } from './report-table.ts'
import { nameOfTable, packTable, unpackTable } from './report-table-codec.ts'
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
/** Under load, few partitions have the same statement. */
const statementsKeptMax = 2048
const relayLimits = new Map(RelayedProofsSchema.fields.map((field) => [field, 4096]))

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

interface KnownStatement {
  readonly content: Uint8Array
  readonly statement: RegionStatement
}

/**
 * Connects anti-entropy sessions to the watermarks. A session offers tables, watermarks and relayed
 * proofs by name, transfers the unknown ones, and records its own proof at the end.
 */
export class WatermarkFacts {
  readonly #watermarks: Watermarks
  readonly #tables = new LRUCache<string, ReportTable>({ max: factsKeptMax })
  /** Tables with an archive that this node lacked when it received them. */
  readonly #incomplete = new WeakSet<ReportTable>()
  readonly #relayed = new LRUCache<string, Uint8Array>({ max: factsKeptMax })
  /** `voidCount` at the start of the latest session, by peer and partition. */
  readonly #voidsAtStart = new Map<string, number>()
  readonly #statements = new LRUCache<string, KnownStatement>({ max: statementsKeptMax })
  /** By peer and partition: the fingerprints of the latest statement that was offered, and that a session has proven. */
  readonly #offered = new Map<string, string>()
  readonly #told = new Map<string, string>()
  readonly #standings: Pick<Standings, 'may'>
  /** The sessions cover only consistent keys, so they offer and adopt the watermark of those alone. */
  readonly #isForVotes: boolean

  constructor(watermarks: Watermarks, standings: Pick<Standings, 'may'>, isForVotes = false) {
    this.#isForVotes = isForVotes
    this.#standings = standings
    this.#watermarks = watermarks
  }

  /** Whether this node's statement about the regions has grown since the peer adopted it. */
  hasUpdatesFor(peer: string, partition: number): boolean {
    const statement = this.#statementFor(peer, partition)
    return statement !== null && fingerprintOf(statement) !== this.#told.get(`${peer} ${partition}`)
  }

  /**
   * Whether this node needs a proof with the peer before it may vouch for the partition again, after a crash or damage.
   * Equal rows are not enough, because a session proves nothing while the partition's ballots are unsettled.
   */
  awaitsConfirmation(peer: string, partition: number): boolean {
    return (
      !this.#standings.may('vouch', partition) &&
      !this.#watermarks.sessions.isProvenWith(peer, partition)
    )
  }

  /** Returns this node's facts at the start of a session. */
  offers(partitions: readonly number[], peer: string): readonly FactOffer[] {
    const watermarks = this.#watermarks
    for (const partition of partitions) {
      const times = watermarks.sessions.voidCount(partition)
      if (times > 0) this.#voidsAtStart.set(`${peer} ${partition}`, times)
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
    if (this.#isForVotes) return offers
    for (const [vector, group] of Map.groupBy(partitions, (one) => watermarks.keptFloor(one))) {
      const ahead = group.filter((one) => !descendsWatermark(watermarks.vector(one), vector))
      if (ahead.length > 0)
        offers.push({ kind: 'floor', name: nameOfWatermark(vector), partitions: ahead })
    }
    return [
      ...offers,
      ...this.#proofOffers(partitions, peer),
      ...this.#regionOffers(partitions, peer)
    ]
  }

  /** Applies an offered fact if its content is known here, and returns whether it is. */
  knows({ kind, name, partitions }: FactOffer): boolean {
    if (kind === 'table') {
      const { table } = this.#watermarks.reports
      const known = nameOfTable(table) === name ? table : this.#tables.get(name)
      if (known !== undefined) this.#tables.set(name, known)
      return known !== undefined
    }
    if (kind === 'regions') return this.#statements.has(name)
    const content = this.fact(kind, name)
    if (content !== null) this.learn({ kind, name, partitions }, content)
    return content !== null
  }

  /** Returns the content of a fact, or null if it is unknown. */
  fact(kind: FactKind, name: string): Uint8Array | null {
    if (kind === 'proofs') return this.#relayed.get(name) ?? null
    if (kind === 'regions') return this.#statements.get(name)?.content ?? null
    if (kind !== 'table') {
      const vector = this.#watermarks.vectorNamed(name)
      return vector && encodeWatermark(vector)
    }
    const table = this.#tables.get(name)
    return table === undefined ? null : packTable(table)
  }

  /** Errors: DecodeError if the content is malformed or does not match its name. */
  learn({ kind, name, partitions }: FactOffer, content: Uint8Array): void {
    const watermarks = this.#watermarks
    if (nameOfContent(content) !== name)
      throw new DecodeError(`${kind} fact does not match its name`)
    if (kind === 'table') {
      const table = unpackTable(content)
      if (watermarks.reports.missingArchives(table).length > 0) this.#incomplete.add(table)
      watermarks.reports.learn(table)
      this.#tables.set(name, table)
    } else if (kind === 'regions') {
      const statement = decodeStatement(content, (vector) => watermarks.remember(vector))
      this.#statements.set(name, { content: ownBytes(content), statement })
    } else if (kind === 'floor' || kind === 'doubt') watermarks.remember(decodeWatermark(content))
    else if (kind === 'watermark') {
      const vector = watermarks.vectorNamed(name) ?? decodeWatermark(content)
      for (const partition of partitions) watermarks.ofPeers.hear(partition, vector)
    } else {
      const relayed = decodeMessage(RelayedProofsSchema, content, relayLimits)
      const tables = relayed.tables.map(
        (one) => this.#tables.get(nameOfContent(one)) ?? unpackTable(one)
      )
      for (const { a, b, tableIndex } of relayed.proofs) {
        const table = tables[tableIndex]
        checkInput(table !== undefined, 'relayed proof refers to a missing table')
        watermarks.hearProof({ pair: makePair(a, b), table, partitions })
      }
      this.#relayed.set(name, ownBytes(content))
    }
  }

  /** Whether a difference in this dot prevents the proof. True if the table is not fully known. */
  isReported(name: string, partition: number, dot: Dot): boolean {
    const table = this.#tables.get(name)
    if (table === undefined || this.#incomplete.has(table)) return true
    return isAtOrBelow(this.#watermarks.reports.vectorAt(table, partition), dot)
  }

  /** True if the watermark is unknown. */
  isAtOrBelow(name: string, dot: Dot): boolean {
    const vector = this.#watermarks.vectorNamed(name)
    return vector === null || isAtOrBelow(vector, dot)
  }

  /** Whether either side may have collected the version: it is dead, and the join of both watermarks covers it. */
  collectable(partition: number, version: Version, rule: AbsenceRule): boolean {
    if (deadForMs(version, rule.nowMs) < rule.graceMs) return false
    const theirs = this.#watermarks.vectorNamed(rule.watermark ?? '') ?? noWatermark
    return coversVersion(joinWatermarks(this.#vectorOf(partition), theirs), version)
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

  /** Records the proof, and returns its partitions. Leaves out a partition that was voided meanwhile. */
  noteProof({ peer, partitions, table: name, isOneWay, watermarks }: ProofNote): readonly number[] {
    const table = this.#tables.get(name)
    if (table === undefined) return []
    const equal = new Set(this.#unvoided(partitions, peer))
    if (!isOneWay) this.#watermarks.noteProof([...equal], peer, table)
    for (const partition of isOneWay ? [] : equal) {
      const offered = this.#offered.get(`${peer} ${partition}`)
      if (offered !== undefined) this.#told.set(`${peer} ${partition}`, offered)
    }
    for (const { kind, name, partitions: offeredFor } of watermarks) {
      const vector = this.#watermarks.vectorNamed(name)
      const statement = this.#statements.get(name)?.statement
      for (const partition of offeredFor.filter((one) => equal.has(one))) {
        if (this.#isForVotes) {
          if (kind === 'watermark' && vector)
            this.#watermarks.joinForVotes(partition, vector, table)
        } else if (kind === 'regions' && statement && !isOneWay)
          this.#watermarks.adopt(partition, peer, statement, table)
        else if (kind === 'floor' && vector) this.#watermarks.joinFloor(partition, vector, table)
        else if (kind === 'watermark' && vector) this.#watermarks.join(partition, vector, table)
      }
    }
    return [...equal]
  }

  #vectorOf(partition: number): WatermarkVector {
    return this.#watermarks[this.#isForVotes ? 'vectorForVotes' : 'vector'](partition)
  }

  /** Returns null if this node has no statement that the peer may rely on. */
  #statementFor(peer: string, partition: number): RegionStatement | null {
    if (!this.#standings.may('vouch', partition)) return null
    return this.#watermarks.statementFor(peer, partition)
  }

  /** One offer for each group of partitions with the same statement. */
  #regionOffers(partitions: readonly number[], peer: string): FactOffer[] {
    const offers = new Map<string, FactOffer & { partitions: number[] }>()
    for (const partition of partitions) {
      const statement = this.#statementFor(peer, partition)
      if (statement === null) continue
      const fingerprint = fingerprintOf(statement)
      this.#offered.set(`${peer} ${partition}`, fingerprint)
      const offer = getOrCreate(offers, fingerprint, () => {
        const content = encodeStatement(statement)
        const name = nameOfContent(content)
        this.#statements.set(name, { content, statement })
        return { kind: 'regions' as const, name, partitions: [] }
      })
      offer.partitions.push(partition)
    }
    return [...offers.values()]
  }

  /** The partitions in which nothing has voided the session. */
  #unvoided(partitions: readonly number[], peer: string): number[] {
    return partitions.filter((partition) => {
      const before = this.#voidsAtStart.get(`${peer} ${partition}`) ?? 0
      return before === this.#watermarks.sessions.voidCount(partition)
    })
  }

  /** One offer for each group of partitions with the same proofs. */
  #proofOffers(partitions: readonly number[], peer: string): FactOffer[] {
    const proofsOf = (partition = 0) => this.#watermarks.proofsFor(peer, partition)
    const groups = Map.groupBy(partitions, (partition) =>
      proofsOf(partition)
        .map(({ pair, table }) => `${pair.a} ${pair.b} ${nameOfTable(table)}`)
        .sort()
        .join()
    )
    groups.delete('')
    return [...groups.values()].map((group) => {
      const known = proofsOf(group[0])
      const tables = new Map(known.map(({ table }) => [nameOfTable(table), packTable(table)]))
      const indexOf = (table: ReportTable) => [...tables.keys()].indexOf(nameOfTable(table))
      const proofs = known.map(({ pair, table }) => ({ ...pair, tableIndex: indexOf(table) }))
      const message = create(RelayedProofsSchema, { tables: [...tables.values()], proofs })
      const content = ownBytes(toBinary(RelayedProofsSchema, message))
      this.#relayed.set(nameOfContent(content), content)
      return { kind: 'proofs', name: nameOfContent(content), partitions: group }
    })
  }
}
