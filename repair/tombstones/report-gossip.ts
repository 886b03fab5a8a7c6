import { DecodeError } from '../../core/errors.ts'
import type { Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import { counterpart } from '../../ring/counterpart.ts'
import {
  type Report,
  ReportExchange,
  type ReportExchangeOptions,
  type Reported
} from './report-exchange.ts'
import { encodeTable, type ReportTable } from './report-table.ts'
import { Reporter } from './reporter.ts'

export interface ReportGossipOptions extends ReportExchangeOptions {
  readonly isUp: (peer: string) => boolean
  readonly isInCircle: (peer: string) => boolean
  readonly regionOf: (id: string) => string
  readonly clock: Pick<Clock, 'monotonic'>
  readonly timers: Timers
  readonly random: RandomSource
  readonly pollMs: number
}

/** The poll interval while reads wait for the first contact with a peer. */
const startupPollMs = 200
/** How often a node gossips with each peer while there are updates, and while it is idle. */
const gossipEveryMs = { updates: 30_000, idle: 900_000 }

/**
 * Spreads reports, archives and watermarks. A node learns at its first contact that it is behind.
 *
 * Updates go to a node's *partners*: its circle and its successor within its region, and one node of each other region. They
 * pass the updates on.
 */
export class ReportGossip {
  readonly #options: ReportGossipOptions
  readonly #reporter: Reporter
  readonly #exchange: ReportExchange
  /**
   * The last complete gossip with each peer: its time, and the table if both had it. A peer in this region loses its
   * entry when it is down.
   */
  readonly #contacts = new Map<string, { atMs: number; table: ReportTable | null }>()
  #polls = 0
  #timer: TimerHandle | null = null

  constructor(options: ReportGossipOptions) {
    this.#options = options
    this.#reporter = new Reporter(options, options.watermarks.reports)
    this.#exchange = new ReportExchange(options, this.#reporter)
  }

  /** Sets the timer for the next poll. The node calls this once, and then each poll does. */
  schedulePoll(): void {
    const { timers, random, pollMs, members, isUp, startupGate } = this.#options
    if (this.#exchange.isClosed) return
    const isUrgent = members().others.some((peer) => isUp(peer) && !startupGate.hasHeard(peer))
    const delayMs = (isUrgent ? startupPollMs : pollMs) * (0.75 + random.fraction() / 2)
    this.#timer = timers.set(() => this.#poll(), delayMs)
  }

  close(): void {
    this.#exchange.isClosed = true
    this.#options.timers.clear(this.#timer)
  }

  /**
   * Fetches new reports from `needed`, and from the partners whose last contact is older than `ageMsMax`. Resolves with
   * the members that gave no answer. With an `ageMsMax` of 0, every member counts as a partner.
   *
   * If there have been updates since the last contact, the limit is a sixth of `ageMsMax`, so that they spread sooner.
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
    if (this.#exchange.isClosed || !this.#options.isUp(peer)) return false
    try {
      const answer = await this.#exchange.askAboutHints(peer, partners)
      if (answer === null) return false
      this.#reportAndArchive()
      await this.#exchange.syncSettled(peer, answer)
      // The table may have grown since it was sent.
      const { table } = this.#options.watermarks.reports
      const isShared = encodeTable(table).live.equals(answer.live)
      const contact = { atMs: this.#options.clock.monotonic(), table: isShared ? table : null }
      const hasHeardAll = await this.#exchange.watermarkExchange.hear(peer, answer.watermarks)
      if (hasHeardAll) this.#contacts.set(peer, contact)
      return true
    } catch (thrown) {
      if (thrown instanceof DecodeError) return false
      throw thrown
    }
  }

  /** Errors: DecodeError. */
  answer(request: Report, peer: string): Reported {
    return this.#exchange.answer(request, peer)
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
    this.schedulePoll()
  }

  /** The partners that are up. The salt for another region is this node's place in its own. The successors connect all circles. */
  #partners(): Set<string> {
    const { selfId, members, isUp, isInCircle, regionOf } = this.#options
    const regions = Map.groupBy([selfId, ...members().others].sort(), regionOf)
    const near = regions.get(regionOf(selfId)) ?? []
    regions.delete(regionOf(selfId))
    const far = [...regions.values()].flatMap(
      (ids) => counterpart(ids, near.indexOf(selfId), isUp) ?? []
    )
    const successor = counterpart(near, near.indexOf(selfId), isUp)
    return new Set([
      ...near.filter((id) => id === successor || isInCircle(id)).filter(isUp),
      ...far
    ])
  }

  /** The members whose last contact is too old. */
  #due(ageMs: Record<'updates' | 'idle', number>, partners: ReadonlySet<string>): string[] {
    const { members, watermarks, clock, isUp, isInCircle } = this.#options
    const awaited = this.#reporter.refreshAwaited()
    return members().others.filter((peer) => {
      const contact = this.#contacts.get(peer)
      if (contact === undefined || !isUp(peer)) return true
      const sinceMs = clock.monotonic() - contact.atMs
      if (awaited.includes(peer)) return sinceMs >= ageMs.updates
      if (!partners.has(peer)) return isInCircle(peer) && sinceMs >= gossipEveryMs.idle
      return sinceMs >= ageMs[contact.table === watermarks.reports.table ? 'idle' : 'updates']
    })
  }

  #reportAndArchive(): void {
    this.#reporter.report()
    // A peer can prove nothing with this node until it has the new archives.
    if (this.#reporter.archive()) void this.refresh()
  }
}
