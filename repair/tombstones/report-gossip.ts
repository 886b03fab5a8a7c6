import { noBytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import type { Plain } from '../../core/protobuf.ts'
import type * as schema from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { counterpart } from '../../ring/counterpart.ts'
import {
  aboutMax,
  contentBytesMax,
  decodeHintedDots,
  encodeHintedDots,
  wantedMax
} from './gossip-codec.ts'
import { decodeIds, encodeIds } from './incarnation-archives.ts'
import type { HintedDots } from './remote-hints.ts'
import type { ReportTable } from './report-table.ts'
import { decodeTable, encodeTable } from './report-table-codec.ts'
import { Reporter, type ReporterOptions } from './reporter.ts'
import { WatermarkExchange, type WatermarkExchangeOptions } from './watermark-exchange.ts'

type Report = Plain<schema.Report> & { readonly kind: 'report' }
type Reported = Plain<schema.Reported> & { readonly kind: 'reported' }

export interface ReportGossipOptions extends ReporterOptions, WatermarkExchangeOptions {
  readonly isUp: (peer: string) => boolean
  readonly regionOf: (id: string) => string
  /** Resolves with null if the peer does not answer. */
  readonly request: (peer: string, body: Report) => Promise<Reported | null>
  readonly clock: Pick<Clock, 'monotonic'>
  readonly timers: Timers
  readonly random: RandomSource
  readonly pollMs: number
}

/** The poll interval while reads wait for the first contact with a peer. */
const startupPollMs = 200
/** How often a node gossips with each peer while there are updates, and while it is idle. */
const gossipEveryMs = { updates: 30_000, idle: 900_000 }
const syncRoundsMax = 32

/**
 * Spreads reports, archives and watermarks. A node learns at its first contact that it is behind.
 *
 * Updates go to a node's *partners*: its own region, and one node of each other region. That node passes them on
 * within its region.
 */
export class ReportGossip {
  readonly #options: ReportGossipOptions
  readonly #reporter: Reporter
  readonly #exchange: WatermarkExchange
  /**
   * The last complete gossip with each peer: its time, and the table if both had it. A peer in this region loses its
   * entry when it is down.
   */
  readonly #contacts = new Map<string, { atMs: number; table: ReportTable | null }>()
  #polls = 0
  #timer: TimerHandle | null = null
  #closed = false

  constructor(options: ReportGossipOptions) {
    this.#options = options
    this.#reporter = new Reporter(options, options.watermarks.reports)
    this.#exchange = new WatermarkExchange(options, async (peer, wanted) => {
      const answer = await this.#ask(peer, { wanted })
      return answer?.content ?? noBytes
    })
  }

  start(): void {
    const { timers, random, pollMs, members, isUp, startupGate } = this.#options
    if (this.#closed) return
    const isUrgent = members().others.some((peer) => isUp(peer) && !startupGate.hasHeard(peer))
    const delayMs = (isUrgent ? startupPollMs : pollMs) * (0.75 + random.fraction() / 2)
    this.#timer = timers.set(() => this.#poll(), delayMs)
  }

  close(): void {
    this.#closed = true
    if (this.#timer !== null) this.#options.timers.clear(this.#timer)
  }

  /**
   * Fetches new reports from the reachable members, and resolves with the members that gave none. Leaves out a member
   * that was asked within `ageMsMax`, or within a sixth of it if there have been updates since. Unless `ageMsMax` is 0, only
   * the partners are asked for reports. `needed` is asked in any case.
   */
  async refresh(ageMsMax = 0, needed?: string): Promise<string[]> {
    this.#reporter.report()
    const partners = ageMsMax === 0 ? new Set(this.#options.members().others) : this.#partners()
    const due = this.#due({ updates: ageMsMax / 6, idle: ageMsMax }, partners)
    if (needed !== undefined) {
      partners.add(needed)
      if (!due.includes(needed)) due.push(needed)
    }
    const answered = await Promise.all(due.map((peer) => this.gossipWith(peer, partners)))
    return due.filter((_, i) => !answered[i])
  }

  /** After a cut between regions, only partners gossip at once. A node that has restarted has no contacts, so it asks every peer. */
  cameUp(peer: string): void {
    const partners = this.#partners()
    if (partners.has(peer) || !this.#contacts.has(peer)) void this.gossipWith(peer, partners)
  }

  /** Resolves with false if the peer gave no valid answer. */
  async gossipWith(peer: string, partners = this.#partners()): Promise<boolean> {
    if (this.#closed || !this.#options.isUp(peer)) return false
    try {
      const answer = await this.#askAboutHints(peer, partners.has(peer))
      if (answer === null) return false
      this.#reportAndArchive()
      await this.#syncSettled(peer, answer)
      // The table may have grown since it was sent.
      const { table } = this.#options.watermarks.reports
      const isShared = encodeTable(table).live.equals(answer.live)
      const contact = { atMs: this.#options.clock.monotonic(), table: isShared ? table : null }
      if (await this.#exchange.hear(peer, answer.watermarks)) this.#contacts.set(peer, contact)
      return true
    } catch (thrown) {
      if (thrown instanceof DecodeError) return false
      throw thrown
    }
  }

  /** Errors: DecodeError. */
  answer(request: Report, peer: string): Reported {
    const { watermarks, hinted, dotGenerator } = this.#options
    const about = new Set(decodeIds(request.about, aboutMax))
    this.#reporter.report()
    const wantedArchives = this.#learn(request)
    void this.#exchange.hear(peer, request.watermarks).catch(() => {})
    const { live, settled, settledName } = encodeTable(watermarks.reports.table)
    // The peer must not end the running incarnation as an orphan, even if a full table omits it.
    const mayAnswer = about.size > 0 && !about.has(dotGenerator.incarnation)
    return {
      kind: 'reported',
      live: request.live.length === 0 ? noBytes : live,
      settledName,
      settled: settledName.equals(request.settledName) ? noBytes : settled,
      watermarks: this.#exchange.namesFor(peer),
      content: this.#exchange.contentsOf(request.wanted),
      hinted: encodeHintedDots(mayAnswer ? hinted(about) : null),
      archives: this.#archivesFor(request),
      wantedArchives
    }
  }

  #poll(): void {
    const { selfId, members, isUp, regionOf, watermarks } = this.#options
    // A sole replica concludes when the table changes, which a restart alone does not cause.
    if (this.#polls++ === 0) watermarks.reevaluate()
    this.#reportAndArchive()
    for (const peer of members().others) {
      if (!isUp(peer) && regionOf(peer) === regionOf(selfId)) this.#contacts.delete(peer)
    }
    const partners = this.#partners()
    for (const peer of this.#due(gossipEveryMs, partners)) void this.gossipWith(peer, partners)
    this.start()
  }

  /** The nodes of this region that are up, and the counterpart in each other region. The salt is this node's place in its own. */
  #partners(): Set<string> {
    const { selfId, members, isUp, regionOf } = this.#options
    const regions = Map.groupBy([selfId, ...members().others].sort(), regionOf)
    const near = regions.get(regionOf(selfId)) ?? []
    regions.delete(regionOf(selfId))
    const far = [...regions.values()].flatMap(
      (ids) => counterpart(ids, near.indexOf(selfId), isUp) ?? []
    )
    return new Set([...near.filter(isUp), ...far])
  }

  /** The members whose last contact is too old. */
  #due(ageMs: Record<'updates' | 'idle', number>, partners: ReadonlySet<string>): string[] {
    const { members, watermarks, clock, isUp } = this.#options
    const { awaitsAnswers } = this.#reporter
    return members().others.filter((peer) => {
      const contact = this.#contacts.get(peer)
      if (contact === undefined || !isUp(peer)) return true
      const sinceMs = clock.monotonic() - contact.atMs
      if (awaitsAnswers) return sinceMs >= ageMs.updates
      if (!partners.has(peer)) return sinceMs >= gossipEveryMs.idle
      return sinceMs >= ageMs[contact.table === watermarks.reports.table ? 'idle' : 'updates']
    })
  }

  #reportAndArchive(): void {
    this.#reporter.report()
    // A peer can prove nothing with this node until it has the new archives.
    if (this.#reporter.archive()) void this.refresh()
  }

  async #askAboutHints(peer: string, isPartner: boolean): Promise<Reported | null> {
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
        watermarks: this.#exchange.namesFor(peer)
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
  async #syncSettled(peer: string, first: Reported): Promise<void> {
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

  async #ask(peer: string, fields: Partial<Report>): Promise<Reported | null> {
    const { settledName } = encodeTable(this.#options.watermarks.reports.table)
    const body = { ...emptyFields, settledName, ...fields }
    const answer = await this.#options.request(peer, body)
    return this.#closed ? null : answer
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
