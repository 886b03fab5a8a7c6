import { ByteReader, ByteWriter, noBytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { Plain } from '../../core/protobuf.ts'
import type * as schema from '../../proto/gen/anneal/peer/v1/tombstones_pb.ts'
import { partitionsMax } from '../../ring/ring-position.ts'
import { type Incarnation, incarnationLength } from '../../storage/versions/version-vector.ts'
import { decodeIds, encodeIds } from './incarnation-archives.ts'
import type { HintedDots } from './remote-hints.ts'
import { decodeTable, encodeTable } from './report-table.ts'
import type { Reporter, ReporterOptions } from './reporter.ts'
import type { StartupReadGate } from './startup-read-gate.ts'
import {
  decodeWatermark,
  encodeWatermark,
  nameOfContent,
  nameOfWatermark,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'
import type { Watermarks } from './watermarks.ts'

export type Report = Plain<schema.ReportRequest> & { readonly kind: 'report' }
export type Reported = Plain<schema.Reported> & { readonly kind: 'reported' }

export interface ReportExchangeOptions extends ReporterOptions, WatermarkExchangeOptions {
  /** Resolves with null if the peer does not answer. */
  readonly request: (peer: string, body: Report) => Promise<Reported | null>
}

/** The most messages that one gossip spends on settled reports and archives. */
const syncRoundsMax = 32
/** The maximum number of incarnations in one question about hints. */
export const aboutMax = 256
/** The most watermarks or archives that one message asks for. The receiver asks again for the rest. */
const wantedMax = 512
/** The most bytes of watermarks, or of archives, in one message. */
const contentBytesMax = 256 * 1024
/** A node with more bytes of hint counters says that it cannot tell, until it has delivered some of its hints. */
const hintedBytesMax = 512 * 1024
const nameBytes = 8
/** On the wire, this name stands for a partition without a watermark. */
const noName = '00'.repeat(nameBytes)

/** A request that asks and tells nothing. Every request sets only the fields that it needs. */
const emptyFields = {
  kind: 'report',
  live: noBytes,
  settled: noBytes,
  watermarks: noBytes,
  wanted: noBytes,
  about: noBytes,
  archives: [],
  wantedArchives: noBytes
} as const

/** Sends and answers the messages of report gossip. `ReportGossip` decides when, and with which peers. */
export class ReportExchange {
  readonly watermarkExchange: WatermarkExchange
  /** Set when the node stops. */
  isClosed = false
  readonly #options: ReportExchangeOptions
  readonly #reporter: Reporter

  constructor(options: ReportExchangeOptions, reporter: Reporter) {
    this.#options = options
    this.#reporter = reporter
    const { watermarks, startupGate, partitions, isShared } = options
    const exchangeOptions = { watermarks, startupGate, partitions, isShared }
    this.watermarkExchange = new WatermarkExchange(exchangeOptions, async (peer, wanted) => {
      const answer = await this.#ask(peer, { wanted })
      return answer?.content ?? noBytes
    })
  }

  /** Merges a peer's reports, and answers its questions. Errors: DecodeError. */
  answer(request: Report, peer: string): Reported {
    const { watermarks, hinted, dotGenerator } = this.#options
    const about = new Set(decodeIds(request.about, aboutMax))
    this.#reporter.report()
    const wantedArchives = this.#learn(request)
    // If this fails, the peer names its watermarks again in the next exchange.
    void this.watermarkExchange.hear(peer, request.watermarks).catch(() => {})
    const { live, settled, settledName } = encodeTable(watermarks.reports.table)
    // The peer must not end the running incarnation as an orphan, even if a full table omits it.
    const mayAnswer = about.size > 0 && !about.has(dotGenerator.incarnation)
    return {
      kind: 'reported',
      live: request.live.length === 0 ? noBytes : live,
      settledName,
      settled: settledName.equals(request.settledName) ? noBytes : settled,
      watermarks: this.watermarkExchange.namesFor(peer),
      content: this.watermarkExchange.contentsOf(request.wanted),
      hinted: encodeHintedDots(mayAnswer ? hinted(about) : null),
      archives: this.#archivesFor(request),
      wantedArchives
    }
  }

  /**
   * Asks the peer which hints it holds for the unsettled incarnations, and trades live reports if it is a partner. Resolves
   * with null if there is no answer. Errors: DecodeError.
   */
  async askAboutHints(peer: string, partners: ReadonlySet<string>): Promise<Reported | null> {
    this.#reporter.report()
    const ids = [...this.#reporter.refreshUnsettled().keys()].slice(0, aboutMax)
    const { remoteHints, dotGenerator, watermarks } = this.#options
    const answered = remoteHints.ask(peer, ids)
    const about = answered === null ? noBytes : encodeIds(ids)
    let hinted: HintedDots | null = null
    try {
      // The peer may have the report of an incarnation that looks like an orphan here.
      const sendsReports = partners.has(peer) || ids.some((id) => id !== dotGenerator.incarnation)
      const live = sendsReports ? encodeTable(watermarks.reports.table).live : noBytes
      const answer = await this.#ask(peer, {
        live,
        about,
        watermarks: this.watermarkExchange.namesFor(peer)
      })
      if (answer === null) return null
      this.#learn(answer)
      hinted = decodeHintedDots(answer.hinted)
      return answer
    } finally {
      answered?.(hinted)
    }
  }

  /** Sends the settled reports if the peer's differ, and trades the archives that either lacks. */
  async syncSettled(peer: string, first: Reported): Promise<void> {
    let answer: Reported | null = first
    for (let round = 0; answer !== null && round < syncRoundsMax; round++) {
      const wantedArchives = this.#learn(answer)
      const archives = this.#archivesFor(answer)
      const { settled, settledName } = encodeTable(this.#options.watermarks.reports.table)
      const isProgress = round === 0 || archives.length + answer.archives.length > 0
      if (!isProgress || settledName.equals(answer.settledName)) return
      answer = await this.#ask(peer, { settled, archives, wantedArchives })
    }
  }

  /** Merges the archives and reports of a message. Returns the ids of the archives to ask for. */
  #learn(message: Report | Reported): Buffer {
    const { reports } = this.#options.watermarks
    const table = decodeTable(message)
    for (const archive of message.archives) reports.archives.add(archive)
    reports.learn(table)
    return encodeIds(reports.missingArchives(table).slice(0, wantedMax))
  }

  /** Resolves with null if there is no answer to act on, because the peer is silent or this node is stopping. */
  async #ask(peer: string, fields: Partial<Report>): Promise<Reported | null> {
    const { settledName } = encodeTable(this.#options.watermarks.reports.table)
    const body = { ...emptyFields, settledName, ...fields }
    const answer = await this.#options.request(peer, body)
    return this.isClosed ? null : answer
  }

  /** Returns as many of the archives that the message asks for as fit into one answer. */
  #archivesFor({ wantedArchives }: Report | Reported): Buffer[] {
    const { archives } = this.#options.watermarks.reports
    const found = decodeIds(wantedArchives, wantedMax)
      .map((id) => archives.bytesOf(id))
      .filter((bytes) => bytes !== null)
    const fitting: Buffer[] = []
    let bytes = 0
    for (const archive of found) {
      bytes += archive.length
      if (bytes > contentBytesMax) break
      fitting.push(archive)
    }
    return fitting
  }
}

interface WatermarkExchangeOptions {
  readonly watermarks: Watermarks
  readonly startupGate: Pick<StartupReadGate, 'heard' | 'hasHeard'>
  readonly partitions: number
  /** Whether both this node and the peer are replicas of the partition. */
  readonly isShared: (partition: number, peer: string) => boolean
}

/** Asks a peer for the watermarks with these concatenated names. Resolves with no bytes if it does not answer. */
type FetchContents = (peer: string, wanted: Buffer) => Promise<Uint8Array>

/**
 * Exchanges watermarks within report gossip. A message carries only their names, and the receiver fetches the
 * watermarks that it does not know.
 */
class WatermarkExchange {
  readonly #options: WatermarkExchangeOptions
  readonly #fetch: FetchContents

  constructor(options: WatermarkExchangeOptions, fetch: FetchContents) {
    this.#options = options
    this.#fetch = fetch
  }

  /** Encodes the names of this node's watermarks in the partitions that it shares with the peer. */
  namesFor(peer: string): Buffer {
    const { watermarks, partitions, isShared } = this.#options
    const names = Array.from({ length: partitions }, (_, partition) => {
      const vector = watermarks.vector(partition)
      return vector.size > 0 && isShared(partition, peer) ? nameOfWatermark(vector) : null
    })
    return encodeNames(names)
  }

  /** Encodes as many of the wanted watermarks as fit into a message. Errors: DecodeError. */
  contentsOf(wanted: Uint8Array): Buffer {
    const writer = new ByteWriter(64)
    for (const id of decodeIds(wanted, wantedMax)) {
      const vector = this.#options.watermarks.vectorNamed(encodeIds([id]).toHex())
      if (vector !== null) writer.lengthPrefixed(encodeWatermark(vector))
      if (writer.length >= contentBytesMax) break
    }
    return writer.finish()
  }

  /** Records the watermarks that a peer has named. Resolves with whether all could be fetched. Errors: DecodeError. */
  async hear(peer: string, encodedNames: Uint8Array): Promise<boolean> {
    const { watermarks, partitions, isShared, startupGate } = this.#options
    const names = decodeNames(encodedNames, partitions)
    const missing = new Set(names.filter((name) => name !== null))
    const vectors = new Map<string, WatermarkVector>()
    for (const name of missing) {
      const vector = watermarks.vectorNamed(name)
      if (vector === null) continue
      missing.delete(name)
      vectors.set(name, vector)
    }
    while (missing.size > 0) {
      const missingBefore = missing.size
      const wanted = Buffer.from([...missing].slice(0, wantedMax).join(''), 'hex')
      const reader = new ByteReader(await this.#fetch(peer, wanted))
      while (reader.remaining > 0) {
        const content = reader.lengthPrefixed()
        const name = nameOfContent(content)
        if (missing.delete(name)) vectors.set(name, decodeWatermark(content))
      }
      // The peer is silent, or no longer has the rest.
      if (missing.size === missingBefore) break
    }
    for (const [partition, name] of names.entries()) {
      const vector = name === null ? noWatermark : vectors.get(name)
      if (vector !== undefined && isShared(partition, peer))
        watermarks.ofPeers.hear(partition, vector, peer)
    }
    const isComplete = names.length > 0 && missing.size === 0
    if (isComplete) startupGate.heard(peer)
    return isComplete
  }
}

/** Encodes the `hinted` field of an answer, as described in tombstones.proto. */
export function encodeHintedDots(dots: HintedDots | null): Uint8Array {
  if (dots === null) return noBytes
  const writer = new ByteWriter().varint(dots.size)
  for (const [partition, counters] of dots) {
    writer.varint(partition).varint(counters.size)
    for (const [id, counter] of counters) writer.latin1(id).varint(counter)
  }
  return writer.length > hintedBytesMax ? noBytes : writer.finish()
}

/** Returns null if the peer did not tell which hints it holds. Errors: DecodeError. */
export function decodeHintedDots(bytes: Uint8Array): HintedDots | null {
  if (bytes.length === 0) return null
  const reader = new ByteReader(bytes)
  const dots = new Map<number, ReadonlyMap<Incarnation, number>>()
  for (let left = reader.varint(); left > 0; left--) {
    const partition = reader.varint()
    const length = reader.varint()
    const invalid = () => new DecodeError(`invalid hint counters for partition ${partition}`)
    if (partition >= partitionsMax || dots.has(partition) || length > aboutMax) throw invalid()
    const readEntry = () => [reader.latin1(incarnationLength), reader.varint()] as const
    const counters = new Map(Array.from({ length }, readEntry))
    if (counters.size < length || [...counters.values()].includes(0)) throw invalid()
    dots.set(partition, counters)
  }
  reader.finish()
  return dots
}

/** Run-length encodes the watermark name of each partition. */
function encodeNames(names: readonly (string | null)[]): Buffer {
  const writer = new ByteWriter(64)
  let start = 0
  names.forEach((name, partition) => {
    if (name === names[partition + 1]) return
    writer.varint(partition + 1 - start).bytes(Buffer.from(name ?? noName, 'hex'))
    start = partition + 1
  })
  return writer.finish()
}

/** Decodes the result of `encodeNames`. Errors: DecodeError. */
function decodeNames(bytes: Uint8Array, partitions: number): (string | null)[] {
  const names: (string | null)[] = []
  const reader = new ByteReader(bytes)
  while (reader.remaining > 0) {
    const end = names.length + reader.varint()
    const name = reader.bytes(nameBytes).toHex()
    if (end > partitions) throw new DecodeError(`watermarks for more than ${partitions} partitions`)
    while (names.length < end) names.push(name === noName ? null : name)
  }
  return names
}
