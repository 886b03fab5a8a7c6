import { noBytes } from '../../core/bytes.ts'
import type { Plain } from '../../core/protobuf.ts'
import type * as schema from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import {
  aboutMax,
  contentBytesMax,
  decodeHintedDots,
  encodeHintedDots,
  wantedMax
} from './gossip-codec.ts'
import { decodeIds, encodeIds } from './incarnation-archives.ts'
import type { HintedDots } from './remote-hints.ts'
import { decodeTable, encodeTable } from './report-table-codec.ts'
import type { Reporter, ReporterOptions } from './reporter.ts'
import { WatermarkExchange, type WatermarkExchangeOptions } from './watermark-exchange.ts'

export type Report = Plain<schema.Report> & { readonly kind: 'report' }
export type Reported = Plain<schema.Reported> & { readonly kind: 'reported' }

export interface ReportExchangeOptions extends ReporterOptions, WatermarkExchangeOptions {
  /** Resolves with null if the peer does not answer. */
  readonly request: (peer: string, body: Report) => Promise<Reported | null>
}

const syncRoundsMax = 32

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
    this.watermarkExchange = new WatermarkExchange(options, async (peer, wanted) => {
      const answer = await this.#ask(peer, { wanted })
      return answer?.content ?? noBytes
    })
  }

  /** Errors: DecodeError. */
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
   * Trades live reports, and asks about hints for the unsettled incarnations. Resolves with null if there is no answer.
   * Errors: DecodeError.
   */
  async askAboutHints(peer: string, isPartner: boolean): Promise<Reported | null> {
    this.#reporter.report()
    const ids = [...this.#reporter.unsettled().keys()].slice(0, aboutMax)
    const { remoteHints, dotGenerator, watermarks } = this.#options
    const answered = remoteHints.ask(peer, ids)
    const about = answered === null ? noBytes : encodeIds(ids)
    let hinted: HintedDots | null = null
    try {
      // The peer may have the report of an incarnation that looks like an orphan here.
      const isFull = isPartner || ids.some((id) => id !== dotGenerator.incarnation)
      const live = isFull ? encodeTable(watermarks.reports.table).live : noBytes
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

  #archivesFor({ wantedArchives }: Report | Reported): Buffer[] {
    const { archives } = this.#options.watermarks.reports
    const found = decodeIds(wantedArchives, wantedMax).flatMap((id) => archives.bytesOf(id) ?? [])
    let bytes = 0
    return found.filter(({ length }) => {
      bytes += length
      return bytes <= contentBytesMax
    })
  }
}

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
