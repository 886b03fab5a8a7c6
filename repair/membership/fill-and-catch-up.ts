import { backoffMs } from '../../core/backoff.ts'
import type { Clock, RandomSource } from '../../core/ports.ts'
import { sourcesFor } from '../../ring/membership/sources.ts'
import { isMetBy, regionalMajorities } from '../../ring/quorum.ts'
import { isMoving, type Ring, targetOf } from '../../ring/ring.ts'
import { peerIsUnfilled, type SessionOutcome } from '../anti-entropy/session-outcome.ts'
import type { OutgoingSessions } from '../schedule/outgoing-sessions.ts'
import type { QueueEntry } from '../schedule/session-queue.ts'
import type { FilledPartitions, Moved } from './filled-partitions.ts'

export interface CatchUpOptions {
  readonly selfId: string
  readonly clock: Clock
  readonly random: RandomSource
  readonly ring: () => Ring
  /** The id of the newest layout, and the nodes that it names as dead. */
  readonly newestLayout: () => { readonly id: string; readonly dead: readonly string[] } | undefined
  readonly filled: FilledPartitions
  readonly isUp: (peer: string) => boolean
  /** Why the disk has no room for a new partition; null if it has. */
  readonly refusal: () => string | null
  /** Stages the watermarks that sessions have brought. */
  readonly flushWatermarks: () => void
}

/** What the sessions of one ring epoch have shown about a partition. */
class Findings {
  /** Filled peers that were not behind, and whose rows this node has received. */
  readonly caughtUp = new Set<string>()
  readonly unfilled = new Set<string>()
  /** Peers to try again only after all others. */
  readonly failed = new Set<string>()
}

const runName = 'membership'
/**
 * The most partitions that one session fills. The number is small, because a session locks its partitions on both
 * nodes, and a restart repeats the whole session.
 */
const fillsPerSession = 16
const retry = { minMs: 100, maxMs: 3000 }
/** The number of sessions in a row that a busy peer may refuse before the catch-up counts as stalled. */
const usualRefusals = 5

/**
 * Runs the sessions that a membership change needs from this node. A new replica is filled from the nearest
 * filled one. While several layouts are in force, a replica of the newest also catches up with a majority of each older one.
 * Otherwise it would miss a write that the old replicas confirmed after it was filled.
 */
export class CatchUp {
  readonly #options: CatchUpOptions
  readonly #outgoing: OutgoingSessions
  #ring: Ring | null = null
  /** The findings for exactly those partitions that still need a session. */
  #findings = new Map<number, Findings>()
  readonly #backoffs = new Map<string, { failures: number; untilMs: number }>()
  #lastProblem = ''
  /** The rows received since the node started. */
  rowsReceived = 0

  constructor(options: CatchUpOptions, outgoing: OutgoingSessions) {
    this.#options = options
    this.#outgoing = outgoing
  }

  get waiting(): readonly number[] {
    return [...this.#current().keys()]
  }

  /** The reason for a stall; empty if the partitions make progress. */
  get problem(): string {
    const { filled, refusal } = this.#options
    const { waiting } = this
    if (waiting.length === 0) return ''
    return (
      (waiting.every((partition) => filled.has(partition)) ? null : refusal()) ?? this.#lastProblem
    )
  }

  /** The rows and bytes that this node has received for the newest layout, including running sessions. */
  get moved(): Moved {
    const { filled, newestLayout } = this.#options
    let { layout, rows, bytes } = filled.movedFor(newestLayout()?.id ?? '')
    for (const { run, counters } of this.#outgoing.inFlight) {
      if (run !== runName) continue
      rows += counters.rowsReceived
      bytes += counters.dataBytesReceived
    }
    return { layout, rows, bytes }
  }

  /** Returns the entries for the session queue. Each partition goes to the nearest peer that can help. */
  queued(): QueueEntry[] {
    const { filled, refusal } = this.#options
    const findings = this.#current()
    if (findings.size === 0) return []
    const hasRoom = refusal() === null
    const waiting = [...findings].filter(
      ([partition]) => (hasRoom || filled.has(partition)) && this.#outgoing.isFree(partition)
    )
    const byPeer = Map.groupBy(waiting, ([partition, found]) => this.#nextPeer(partition, found))
    const queue: QueueEntry[] = []
    // The peer with the most partitions goes first, so that all sources finish together.
    for (const [peer, group] of [...byPeer].sort(([, a], [, b]) => b.length - a.length)) {
      const partitions = group.map(([partition]) => partition)
      if (peer === null) this.#withoutPeer(partitions)
      else {
        const dueMs = this.#backoffs.get(peer)?.untilMs ?? 0
        const start = (free: readonly number[]) => void this.#run(peer, free)
        queue.push({ partitions, peer, dueMs, reason: 'membership', start })
      }
    }
    return queue
  }

  /** Runs a catch-up of filled partitions for another purpose. It counts for the membership change too, which would repeat it. */
  readonly runShared: OutgoingSessions['run'] = async (request, name) => {
    const findings = this.#current()
    const outcome = await this.#outgoing.run(request, name)
    if (findings !== this.#current()) return outcome
    const caughtUp = request.partitions.filter(
      (partition) => findings.has(partition) && this.#note(request.peer, partition, outcome)
    )
    if (caughtUp.length > 0) this.#finish(caughtUp, [], { rows: 0, bytes: 0 })
    return outcome
  }

  #current(): Map<number, Findings> {
    const ring = this.#options.ring()
    if (ring === this.#ring) return this.#findings
    this.#ring = ring
    this.#findings = new Map()
    this.#backoffs.clear()
    this.#lastProblem = ''
    for (let partition = 0; partition < ring.partitions; partition++) {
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

  #nextPeer(partition: number, found: Findings): string | null {
    const reachable = this.#candidates(partition, found).filter(this.#options.isUp)
    if (reachable.every((id) => found.failed.has(id))) found.failed.clear()
    return reachable.find((id) => !found.failed.has(id)) ?? null
  }

  #withoutPeer(partitions: readonly number[]): void {
    this.#finish(partitions, [], { rows: 0, bytes: 0 })
    for (const partition of partitions) {
      const found = this.#findings.get(partition)
      if (found === undefined) continue
      this.#lastProblem = `it needs ${this.#candidates(partition, found).join(' or ')}, which it cannot reach`
    }
  }

  async #run(peer: string, free: readonly number[]): Promise<void> {
    const { filled, clock, random } = this.#options
    const { fills = [], proofs = [] } = Object.groupBy(free, (partition) =>
      filled.has(partition) ? 'proofs' : 'fills'
    )
    const partitions = [...fills.slice(0, fillsPerSession), ...proofs]
    const findings = this.#findings
    const outcome = await this.#outgoing.run({ peer, partitions, catchesUp: true }, runName)
    const { rowsReceived: rows, dataBytesReceived: bytes } = outcome.counters
    this.rowsReceived += rows
    // Only the sessions of the present epoch count.
    if (findings !== this.#current()) return this.#finish([], [], { rows, bytes })
    const caughtUp = partitions.filter((partition) => this.#note(peer, partition, outcome))
    this.#finish(partitions, caughtUp, { rows, bytes })
    if (caughtUp.length > 0) {
      this.#backoffs.delete(peer)
      this.#lastProblem = ''
      return
    }
    const failures = (this.#backoffs.get(peer)?.failures ?? 0) + 1
    const untilMs = clock.monotonic() + backoffMs(failures, retry, random)
    this.#backoffs.set(peer, { failures, untilMs })
    const [first] = outcome.partitions.values()
    const isBusy = outcome.end === 'busy' || first?.verdict === 'busy'
    if (!isBusy) this.#lastProblem = `${peer}: ${outcome.reason || first?.reason}`
    else if (failures > usualRefusals) this.#lastProblem = `it waits for its turn with ${peer}`
  }

  /** Records what a session has shown about a partition, and returns whether this node has caught up. */
  #note(peer: string, partition: number, { end, partitions }: SessionOutcome): boolean {
    const found = this.#findings.get(partition)
    const { verdict, reason } = partitions.get(partition) ?? {}
    if (verdict === 'caughtUp') found?.caughtUp.add(peer)
    else if (end !== 'busy' && verdict !== 'busy') found?.failed.add(peer)
    if (reason === peerIsUnfilled) found?.unfilled.add(peer)
    else found?.unfilled.delete(peer)
    return verdict === 'caughtUp'
  }

  #finish(
    tried: readonly number[],
    caughtUp: readonly number[],
    moved: Omit<Moved, 'layout'>
  ): void {
    const { filled, newestLayout, flushWatermarks } = this.#options
    const orphaned = tried.filter((partition) => this.#hasNoSource(partition))
    flushWatermarks()
    filled.add([...caughtUp, ...orphaned], { layout: newestLayout()?.id ?? '', ...moved })
    for (const partition of tried) {
      const found = this.#findings.get(partition)
      if (found !== undefined && this.#isDone(partition, found)) this.#findings.delete(partition)
    }
  }

  /** Whether no filled replica is left. The partition then starts again from what its replicas have. */
  #hasNoSource(partition: number): boolean {
    const { filled, newestLayout, isUp } = this.#options
    const found = this.#findings.get(partition)
    if (found === undefined || filled.has(partition)) return false
    const isGone = (id: string) => !isUp(id) && newestLayout()?.dead.includes(id) === true
    return this.#candidates(partition, found).every((id) => found.unfilled.has(id) || isGone(id))
  }
}
