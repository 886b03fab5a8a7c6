import { latin1Of } from '../../core/bytes.ts'
import { mark } from '../../core/coverage-marks.ts'
import { hash64 } from '../../core/hash.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { DotGenerator } from '../../storage/versions/dot-generator.ts'
import type { Incarnation } from '../../storage/versions/version-vector.ts'
import { archiveLevelMax } from './incarnation-archives.ts'
import type { KnownReports } from './known-reports.ts'
import { type HintedDots, meetHintedDots, type RemoteHints } from './remote-hints.ts'
import {
  archiveLevelOf,
  archiveMemberAt,
  type IncarnationReport,
  isSettled,
  lowerNowhere
} from './report-table.ts'
import { ended } from './watermark-vector.ts'
import type { WatermarksOptions } from './watermarks-options.ts'

export interface ReporterOptions {
  readonly selfId: string
  readonly dotGenerator: Pick<DotGenerator, 'incarnation' | 'counter' | 'ended'>
  /** The least counters in this node's hints; null until the hints are indexed. */
  readonly hinted: (incarnations: ReadonlySet<Incarnation>) => HintedDots | null
  readonly remoteHints: RemoteHints
  /** `others` may hold hints. `removed` are the nodes that are dead or have left. */
  readonly members: () => Readonly<Record<'others' | 'removed', readonly string[]>>
  /**
   * The partitions in which a member that has not answered may hold hints with this node's writes.
   * Null if a report must wait for the answer.
   */
  readonly partitionsAwaiting: (member: string) => readonly number[] | null
}

/** The fewest and the most settled entries that one archive replaces. */
const archiveEntriesMin = 16
const archiveEntriesMax = 4096

/** Writes this node's entries in the report table, and archives settled entries. */
export class Reporter {
  readonly #options: ReporterOptions
  readonly #reports: KnownReports
  readonly #placeholders = new Map<string, Incarnation>()
  /** The results of `#recordHeldPartitions`, by incarnation and member. */
  readonly #held = new Map<string, number[]>()

  constructor(options: ReporterOptions, reports: KnownReports) {
    this.#options = options
    this.#reports = reports
  }

  /**
   * Drops the orphans that have found an owner or a report, and returns the unsettled incarnations that this node reports
   * on, each with its member. They are its own, those of removed members, and the remaining orphans. The table supplies
   * the node's own incarnations that a lost or old disk has forgotten.
   */
  refreshUnsettled(): Map<Incarnation, string> {
    const { selfId, dotGenerator, members, remoteHints } = this.#options
    const { table, orphans } = this.#reports
    const owners = [selfId, ...members().removed]
    const found = new Map<Incarnation, string>()
    if (dotGenerator.counter > 0) found.set(dotGenerator.incarnation, selfId)
    for (const [id, report] of table) {
      if (isSettled(report) || !owners.includes(report.member)) continue
      if (id !== this.#placeholderOf(report.member)) found.set(id, report.member)
    }
    for (const id of dotGenerator.ended) if (this.#reports.upTo(id) === null) found.set(id, selfId)
    for (const id of orphans) {
      if (found.has(id) || this.#reports.upTo(id) !== null) {
        orphans.delete(id)
        // The incarnation may have been running when a member answered, and left a hint there since.
        remoteHints.forgetAnswers(id)
      } else found.set(id, selfId)
    }
    return found
  }

  /** Refreshes the unsettled incarnations, and returns the members whose next answer could raise a report about them. */
  refreshAwaited(): string[] {
    const { remoteHints, members } = this.#options
    const ids = [...this.refreshUnsettled().keys()]
    return members().others.filter((peer) => {
      const hinted = [...remoteHints.least([peer]).values()]
      return ids.some((id) => this.#owesAnswer(peer, id) || hinted.some((dots) => dots.has(id)))
    })
  }

  /** Raises this node's entries in the table as far as its own hints, and the answers of the members, allow. */
  report(): void {
    const { selfId, dotGenerator, members, hinted, remoteHints } = this.#options
    const { others } = members()
    const unsettled = this.refreshUnsettled()
    const local = hinted(new Set(unsettled.keys()))
    const hints = local === null ? null : meetHintedDots(local, remoteHints.least(others))
    const table = new Map([[this.#placeholderOf(selfId), plainReport(selfId, 0)]])
    for (const [id, member] of unsettled) {
      const silent = others.filter((peer) => this.#owesAnswer(peer, id))
      if (this.#reports.orphans.has(id)) {
        // The first answers only show that no member runs the orphan. The next ones locate its hints.
        if (silent.length === 0) table.set(id, plainReport(member, 0))
        else mark('an orphan waits until its hints are located')
        continue
      }
      const last = id === dotGenerator.incarnation ? dotGenerator.counter : ended
      // A member that has not answered may hold hints. If their partitions are unknown too, the report stays at 0.
      const held = silent.map((peer) => this.#recordHeldPartitions(peer, id))
      const isBounded = held.every((partitions) => partitions !== null)
      const upTo = hints !== null && isBounded ? remoteHints.settledUpTo(id, last) : 0
      const lower = new Map<number, number>()
      for (const [partition, counters] of hints ?? []) {
        const least = counters.get(id)
        if (least !== undefined && least <= upTo) lower.set(partition, least - 1)
      }
      if (isBounded && upTo > 0) {
        for (const partition of held.flat()) lower.set(partition, 0)
      }
      table.set(id, { member, upTo, lower })
    }
    this.#reports.learn(table)
  }

  /**
   * Replaces settled entries with archives and returns whether there were enough of them. Any member
   * could do this safely; only the one with the least id does, to avoid overlapping archives.
   */
  archive(): boolean {
    const { selfId, members } = this.#options
    const { table, archives } = this.#reports
    if (members().others.some((peer) => peer < selfId)) return false
    const settled = [...table].filter(
      ([id, report]) => isSettled(report) && id !== this.#placeholderOf(report.member)
    )
    const created = new Map<Incarnation, IncarnationReport>()
    // An archive is one level above its entries.
    const byLevel = Map.groupBy(settled, ([, report]) => archiveLevelOf(report) + 1)
    for (const [level, entries] of byLevel) {
      while (level <= archiveLevelMax && entries.length >= archiveEntriesMin) {
        const ids = entries.splice(0, archiveEntriesMax).map(([id]) => id)
        created.set(archives.create(level, ids), plainReport(archiveMemberAt(level), ended))
      }
    }
    this.#reports.learn(created)
    return created.size > 0
  }

  /**
   * Whether the peer has yet to say which hints it holds for the incarnation. No answer is needed for the running
   * incarnation, because this node tracks those hints itself.
   */
  #owesAnswer(peer: string, id: Incarnation): boolean {
    const { dotGenerator, remoteHints } = this.#options
    return id !== dotGenerator.incarnation && !remoteHints.hasAnswered(peer, id)
  }

  /**
   * Returns the partitions in which a silent member may hold hints with the writes of an ended incarnation, or null if
   * they could be in any partition.
   *
   * The member may have been a fallback in an earlier ring. So the result includes the partitions for which the last
   * report gave a lower counter because of hints.
   *
   * The first result is recorded and reused. A later ring may give the member other partitions, but the incarnation has
   * ended and sends it no more writes.
   */
  #recordHeldPartitions(peer: string, id: Incarnation): number[] | null {
    const { dotGenerator, partitionsAwaiting } = this.#options
    // Without the coordinator's disk, a hint in any partition may be the last copy of a write.
    if (!dotGenerator.ended.includes(id)) return null
    const known = this.#held.get(id + peer)
    if (known !== undefined) return known
    const awaiting = partitionsAwaiting(peer)
    if (awaiting === null) return null
    const lowered = this.#reports.table.get(id)?.lower.keys() ?? []
    const held = [...awaiting, ...lowered]
    this.#held.set(id + peer, held)
    return held
  }

  /** The id of an entry that shows that the member reports, even if it never writes. */
  #placeholderOf(member: string): Incarnation {
    return this.#placeholders.getOrInsertComputed(member, () =>
      latin1Of(hash64(Buffer.from(member)))
    )
  }
}

function plainReport(member: string, upTo: number): IncarnationReport {
  return { member, upTo, lower: lowerNowhere }
}

interface UndeliveredSources extends Pick<WatermarksOptions, 'isRingUnknown' | 'isChanging'> {
  readonly hints: Pick<HintStore, 'ownDotsByPartition'>
  readonly trees: Pick<MerkleTrees, 'partitions' | 'keysIn'>
  readonly isReplica: (partition: number) => boolean
}

/**
 * Returns the least counters of the incarnations that this node has yet to deliver to a replica, or null if it cannot
 * tell. A report must stay below them.
 *
 * The leftover rows of a former replica count like hints of unknown counters. Otherwise a watermark could pass such a row
 * before it is handed over, and the replicas would quarantine it.
 */
export function undeliveredDots(
  { hints, trees, isReplica, isRingUnknown, isChanging }: UndeliveredSources,
  incarnations: ReadonlySet<Incarnation>
): HintedDots | null {
  // Members that this node has forgotten may hold hints with its writes.
  if (isRingUnknown()) return null
  const hinted = hints.ownDotsByPartition(incarnations)
  // During a membership change, the watermarks do not rise anyway.
  if (hinted === null || isChanging()) return hinted
  const undelivered = new Map(hinted)
  for (let partition = 0; partition < trees.partitions; partition++) {
    if (trees.keysIn(partition) === 0 || isReplica(partition)) continue
    undelivered.set(partition, new Map(incarnations.values().map((id) => [id, 1])))
  }
  return undelivered
}
