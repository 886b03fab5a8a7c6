import { firstFilledFor, sourcesFor } from '../../ring/membership/sources.ts'
import { isMetBy, regionalMajorities } from '../../ring/quorum.ts'
import { allPartitions, isMoving, type Ring, targetOf } from '../../ring/ring.ts'
import type { RepairHealth } from '../anti-entropy/session-limits.ts'
import {
  peerIsBehind,
  peerIsUnfilled,
  type SessionOutcome
} from '../anti-entropy/session-outcome.ts'
import {
  type CatchUpGoals,
  hasCaughtUp,
  type PlannedCatchUp,
  type WantedCatchUp
} from '../schedule/catch-up-driver.ts'
import type { OutgoingSessions } from '../schedule/outgoing-sessions.ts'
import type { FilledPartitions, Moved } from './filled-partitions.ts'

export interface MembershipCatchUpOptions {
  readonly selfId: string
  readonly ring: () => Ring
  /** The id of the newest layout, and the nodes that it names as dead. */
  readonly newestLayout: () => { readonly id: string; readonly dead: readonly string[] } | undefined
  readonly filled: FilledPartitions
  readonly health: RepairHealth
  /** The number of replicas of the partition that are running. */
  readonly copiesOf: (partition: number) => number
  /** Why the disk has no room for a new partition; null if it has. */
  readonly refusal: () => string | null
}

/** An amount of data that this node has received. */
type Amount = Omit<Moved, 'layout'>

/** What the sessions of one ring epoch have shown about a partition. */
class Findings {
  /** Filled peers that were not behind, and whose rows this node has received. */
  readonly caughtUp = new Set<string>()
  /** Peers that have answered that they are unfilled too. */
  readonly unfilled = new Set<string>()
  /** Peers to try again only after all others. */
  readonly failed = new Set<string>()
  /** Whether a peer was behind, and so could fill no replica. */
  hasMetBehind = false
}

/**
 * The most partitions that one session fills. The number is small, because a session locks its partitions on both
 * nodes, and a restart repeats the whole session.
 */
const fillsPerSession = 16
/** The number of sessions in a row that a busy peer may refuse before the catch-up counts as stalled. */
const usualRefusals = 5
/** The words with which `problem` begins while the source serves other nodes first. The estimate of a change looks for them. */
export const waitsForTurn = 'it waits for its turn with '
const nothingMoved: Amount = { rows: 0, bytes: 0 }

/**
 * The catch-ups that a membership change needs from this node. A new replica is filled from the nearest filled one. While
 * several layouts are in force, a replica of the newest also catches up with a majority of each older one. Otherwise it would
 * miss a write that the old replicas confirmed after it was filled.
 */
export class MembershipCatchUps implements CatchUpGoals {
  readonly kind = 'membership'
  readonly #options: MembershipCatchUpOptions
  readonly #outgoing: OutgoingSessions
  #ring: Ring | null = null
  /** The findings for exactly those partitions that still need a session. */
  #findings = new Map<number, Findings>()
  #lastProblem: string | null = null
  /** The rows received since the node started. */
  rowsReceived = 0

  constructor(options: MembershipCatchUpOptions, outgoing: OutgoingSessions) {
    this.#options = options
    this.#outgoing = outgoing
  }

  /** The partitions that still need a session. */
  get waiting(): readonly number[] {
    return [...this.#syncFindings().keys()]
  }

  /** Why the catch-ups are stalled, or null if they make progress. */
  get problem(): string | null {
    const { filled, refusal } = this.#options
    const { waiting } = this
    if (waiting.length === 0) return null
    if (waiting.every((partition) => filled.has(partition))) return this.#lastProblem
    return refusal() ?? this.#lastProblem
  }

  /** The rows and bytes that this node has received for the newest layout, including running sessions. */
  get moved(): Amount {
    const { filled, newestLayout } = this.#options
    const layout = newestLayout()
    if (layout === undefined) return nothingMoved
    let { rows, bytes } = filled.movedFor(layout.id)
    for (const { run, counters } of this.#outgoing.inFlight) {
      if (run !== this.kind) continue
      rows += counters.rowsReceived
      bytes += counters.dataBytesReceived
    }
    return { rows, bytes }
  }

  /**
   * Marks the partitions that have no source left as filled, and returns the sessions that the others need. Each
   * partition goes to the nearest peer that can help. The partitions with the fewest running copies come first.
   */
  review(): WantedCatchUp[] {
    const { filled, refusal, copiesOf } = this.#options
    const hasRoom = refusal() === null
    const ready = [...this.#syncFindings()].filter(
      ([partition]) => (hasRoom || filled.has(partition)) && !this.#outgoing.isTaken(partition)
    )
    ready.sort(([a], [b]) => copiesOf(a) - copiesOf(b))
    const byPeer = Map.groupBy(ready, ([partition, found]) => this.#takeNextPeer(partition, found))
    const wanted: WantedCatchUp[] = []
    for (const [peer, group] of byPeer) {
      const partitions = group.map(([partition]) => partition)
      if (peer === null) this.#finishOrReport(partitions)
      else wanted.push({ peer, partitions })
    }
    // The peer with the most partitions goes first, so that all sources finish together.
    return wanted.sort((a, b) => b.partitions.length - a.partitions.length)
  }

  /** Plans a session with the peer. It covers a few partitions that are unfilled, and all that only need to catch up. */
  begin(peer: string, free: readonly number[]): PlannedCatchUp {
    const { filled } = this.#options
    const { fills = [], proofs = [] } = Object.groupBy(free, (partition) =>
      filled.has(partition) ? 'proofs' : 'fills'
    )
    const partitions = [...fills.slice(0, fillsPerSession), ...proofs]
    const findings = this.#syncFindings()
    const conclude = (outcome: SessionOutcome, failures: number) => {
      const { rowsReceived: rows, dataBytesReceived: bytes } = outcome.counters
      this.rowsReceived += rows
      // A session of an earlier ring epoch proves nothing, but its rows still count as moved.
      if (findings !== this.#syncFindings()) return this.#finish([], [], { rows, bytes })
      for (const partition of partitions) this.#note(peer, partition, outcome)
      const caughtUp = partitions.filter((partition) => hasCaughtUp(outcome, partition))
      this.#finish(partitions, caughtUp, { rows, bytes })
      this.#noteProblem(peer, outcome, failures)
    }
    return { partitions, conclude }
  }

  /** Discards the findings if the ring epoch has changed, and returns the present ones. Only the sessions of the present epoch count. */
  #syncFindings(): Map<number, Findings> {
    const ring = this.#options.ring()
    if (ring === this.#ring) return this.#findings
    this.#ring = ring
    this.#findings = new Map()
    this.#lastProblem = null
    for (const partition of allPartitions(ring)) {
      const found = new Findings()
      if (!this.#isDone(partition, found)) this.#findings.set(partition, found)
    }
    return this.#findings
  }

  #isDone(partition: number, found: Findings): boolean {
    const role = this.#options.filled.roleIn(partition)
    return role !== 'unfilled' && this.#unproven(partition, found).length === 0
  }

  /** Returns the replicas of each older layout in which this node has not yet caught up with a majority. */
  #unproven(partition: number, { caughtUp }: Findings): string[] {
    const { selfId } = this.#options
    const ring = this.#options.ring()
    const isNewest = targetOf(ring).replicas[partition]?.includes(selfId) === true
    if (ring.phase !== 'joint' || !isNewest || !isMoving(ring, partition)) return []
    const isCaughtUp = (id: string) => id === selfId || caughtUp.has(id)
    return ring.inForce
      .slice(0, -1)
      .filter((layout) => !isMetBy(regionalMajorities(layout, partition, ring.dead), isCaughtUp))
      .flatMap((layout) => layout.replicas[partition] ?? [])
  }

  /** The other holders of the partition that could help, the nearest first. */
  #candidates(partition: number, found: Findings): string[] {
    const { selfId, filled } = this.#options
    const ring = this.#options.ring()
    const members = [...ring.inForce, targetOf(ring)].flatMap((layout) => layout.members)
    const self = members.findLast(({ id }) => id === selfId)
    const sources = self === undefined ? [] : sourcesFor(ring, partition, self)
    if (filled.has(partition)) {
      const unproven = this.#unproven(partition, found)
      return sources.filter((id) => unproven.includes(id) && !found.caughtUp.has(id))
    }
    return [...sources, ...ring.pending(partition).filter((id) => id !== selfId)]
  }

  /**
   * Chooses the nearest peer that has not failed, and starts over once all have. A slow peer is the last choice. Null means
   * that none is operational.
   */
  #takeNextPeer(partition: number, found: Findings): string | null {
    const { isOperational, isWithinReach } = this.#options.health
    const reachable = this.#preferred(partition, found).filter(isOperational)
    if (reachable.every((id) => found.failed.has(id))) found.failed.clear()
    const untried = reachable.filter((id) => !found.failed.has(id))
    return untried.find(isWithinReach) ?? untried[0] ?? null
  }

  /**
   * Returns the peers to ask for the partition. In a new region, only one replica is filled from another region. The
   * others wait for that replica, unless it has fallen behind.
   */
  #preferred(partition: number, found: Findings): string[] {
    const ring = this.#options.ring()
    const first = firstFilledFor(ring, targetOf(ring), partition, this.#options.selfId)
    return first === undefined || found.hasMetBehind ? this.#candidates(partition, found) : [first]
  }

  /** Handles the partitions for which no peer is up. It finishes those that have no source left, and reports the others. */
  #finishOrReport(partitions: readonly number[]): void {
    this.#finish(partitions, [], nothingMoved)
    for (const partition of partitions) {
      const found = this.#findings.get(partition)
      if (found === undefined) continue
      const sources = this.#preferred(partition, found).join(' or ')
      this.#lastProblem = `it needs ${sources}, which it cannot reach`
    }
  }

  /** Records what a session has shown about a partition. */
  #note(peer: string, partition: number, { end, partitions }: SessionOutcome): void {
    const found = this.#findings.get(partition)
    if (found === undefined) return
    const { verdict, reason } = partitions.get(partition) ?? {}
    if (verdict === 'caughtUp') found.caughtUp.add(peer)
    else if (end !== 'busy' && verdict !== 'busy') found.failed.add(peer)
    found.hasMetBehind ||= reason === peerIsBehind
    if (reason === peerIsUnfilled) found.unfilled.add(peer)
    else found.unfilled.delete(peer)
  }

  #noteProblem(peer: string, outcome: SessionOutcome, failures: number): void {
    const [first] = outcome.partitions.values()
    const isBusy = outcome.end === 'busy' || first?.verdict === 'busy'
    if (failures === 0) this.#lastProblem = null
    else if (!isBusy) this.#lastProblem = `${peer}: ${failureReasonOf(outcome)}`
    else if (failures > usualRefusals) this.#lastProblem = waitsForTurn + peer
  }

  /** Marks the partitions as filled that have caught up or have no source, and forgets the findings that are complete. */
  #finish(tried: readonly number[], caughtUp: readonly number[], moved: Amount): void {
    const { filled, newestLayout } = this.#options
    const orphaned = tried.filter((partition) => this.#hasNoSource(partition))
    const layout = newestLayout()
    // A node without a layout belongs to no cluster, and has nothing to fill.
    if (layout !== undefined) {
      filled.add([...caughtUp, ...orphaned], {
        layout: layout.id,
        rows: moved.rows,
        bytes: moved.bytes
      })
    }
    for (const partition of tried) {
      const found = this.#findings.get(partition)
      if (found !== undefined && this.#isDone(partition, found)) this.#findings.delete(partition)
    }
  }

  /** Whether no filled replica is left. The partition then starts again from what its replicas have. */
  #hasNoSource(partition: number): boolean {
    const { filled, newestLayout, health } = this.#options
    const found = this.#findings.get(partition)
    if (found === undefined || filled.has(partition)) return false
    const isGone = (id: string) =>
      !health.isOperational(id) && newestLayout()?.dead.includes(id) === true
    return this.#candidates(partition, found).every((id) => found.unfilled.has(id) || isGone(id))
  }
}

/** Tells an operator why no partition has caught up in a session. */
function failureReasonOf({ end, reason, partitions }: SessionOutcome): string {
  if (reason !== '') return reason
  const [first] = partitions.values()
  return first?.reason ?? `the session compared no partition (${end})`
}
