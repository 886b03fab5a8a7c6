import { assert } from '../../core/assert.ts'
import { toHex } from '../../core/bytes.ts'
import { formatChangeSteps } from '../../core/change-steps.ts'
import { findById, idsOf, sumOf } from '../../core/lists.ts'
import { type ChangeStep, includesMember, layoutStates } from '../../ring/layout.ts'
import {
  advance,
  announce,
  isCancel,
  type Proposal,
  propose
} from '../../ring/membership/transitions.ts'
import { type Ring, targetOf } from '../../ring/ring.ts'
import type { Progress } from '../peers/codec/frames.ts'
import { hostNamesOf, type MembershipParts, reachableNodes } from './membership-parts.ts'
import { holdupsOf, type Survey } from './phase-conditions.ts'
import { describePlan } from './plan.ts'
import { askProgress, hasHandedOver, totalMoved } from './progress.ts'

const nextState = { filling: 'inForce', joint: 'complete', handover: 'settled' } as const
/** How long a node must be silent before a change may go on without it. This is longer than a restart. */
const longGoneMs = 30_000
const stalledMs = 10_000
/** How long the driver waits for more nodes with `cluster.autoJoin` before it commits their join. */
const autoJoinSettleMs = 5000

/**
 * Advances a membership change through its phases, and joins the nodes that have `cluster.autoJoin`. Any node could do
 * this safely at any time. To save messages, only the reachable member with the lowest id does.
 */
export class ChangeDriver {
  readonly #parts: MembershipParts
  /** When each node was first found silent, by the monotonic clock. */
  readonly #silentSinceMs = new Map<string, number>()
  /** The latest answer of each node about the newest layout, so that the totals do not fall while one is down. */
  #latest = { layout: '', answers: new Map<string, Progress>() }
  #joiners = { ids: '', sinceMs: 0, hasWarned: false }
  /** The work that the latest survey found, and when a survey first found it. */
  #workLeft = { description: '', sinceMs: 0 }
  /** The surplus processes of this host, if this node is one of them, and the newest layout when it learned that. */
  #leavers = { ids: [] as readonly string[], sinceLayout: 0, hasWarned: false }
  #logged: string

  constructor(parts: MembershipParts) {
    this.#parts = parts
    this.#logged = this.#describeNewest()
    parts.cluster.onChange(() => this.#logState())
  }

  /** Runs one step of the background task, and resolves with the delay before the next. */
  readonly run = async (): Promise<number> => {
    const { selfId, cluster, peers, pollMs } = this.#parts
    this.#markLeft()
    await this.#autoLeave()
    const { phase, memberIds } = cluster.ring
    const isDriver = memberIds.find(peers.isRunning) === selfId
    if (!isDriver || peers.awaited.length > 0) return pollMs
    if (phase === 'settled' || phase === 'handover') await this.#autoJoin()
    const { ring } = cluster
    if (ring.phase === 'settled') return pollMs
    const { moved, holdups } = await this.survey()
    if (cluster.ring === ring && holdups.size === 0) this.#advance(nextState[ring.phase], moved)
    return cluster.ring === ring && ring.phase !== 'joint' ? pollMs / 2 : pollMs / 5
  }

  /** Makes these nodes, of which this node is one, leave in one change as soon as that has no dangers. */
  leaveTogether(ids: readonly string[]): void {
    const sinceLayout = this.#parts.cluster.newestLayout?.number ?? 0
    this.#leavers = { ids, sinceLayout, hasWarned: false }
  }

  /** Whether this node is outside the ring and holds no data, and no running change may still ask it about that. */
  get isDispensable(): boolean {
    const { selfId, cluster } = this.#parts
    const { phase, memberIds } = cluster.ring
    const isOutside = !memberIds.includes(selfId) && cluster.self?.state !== 'normal'
    return phase === 'settled' && isOutside && hasHandedOver(this.#parts)
  }

  /** Asks all nodes what the running change waits for. The result is void if the ring has changed meanwhile. */
  async survey(): Promise<Survey> {
    const { cluster, clock } = this.#parts
    const { ring, metadata, digest: metadataDigest } = cluster
    const reachable = reachableNodes(this.#parts)
    const answers = await askProgress(this.#parts, reachable)
    const nowMs = clock.monotonic()
    for (const id of ring.memberIds) {
      if (answers.has(id)) this.#silentSinceMs.delete(id)
      else this.#silentSinceMs.set(id, this.#silentSinceMs.get(id) ?? nowMs)
    }
    const layout = metadata.layouts.at(-1)?.id ?? ''
    const earlier = layout === this.#latest.layout ? this.#latest.answers : []
    if (cluster.ring === ring) this.#latest = { layout, answers: new Map([...earlier, ...answers]) }
    const isLongGone = (id: string) => nowMs - (this.#silentSinceMs.get(id) ?? nowMs) >= longGoneMs
    const holdups = holdupsOf({ metadata, metadataDigest, ring, answers, reachable, isLongGone })
    const latest = this.#latest.answers
    const moved = totalMoved(latest)
    const description = describeWorkLeft(ring, { answers, holdups, moved })
    if (description !== this.#workLeft.description) this.#workLeft = { description, sinceMs: nowMs }
    const isStalled = nowMs - this.#workLeft.sinceMs >= stalledMs
    return { answers, latest, holdups, moved, isStalled }
  }

  /** Announces a layout and returns its number. Errors: those of `announce`. */
  announce(proposal: Proposal): number {
    const { selfId, cluster, random } = this.#parts
    const announcement = { id: `${selfId}/${toHex(random.bytes(8))}`, nowMs: this.#nowMs }
    cluster.merge(announce(cluster.metadata, cluster.ring, proposal, announcement))
    return cluster.newestLayout?.number ?? 0
  }

  get #nowMs(): number {
    return Math.max(0, Math.floor(this.#parts.clock.now()))
  }

  #advance(state: (typeof nextState)[keyof typeof nextState], moved: Survey['moved']): void {
    const { cluster } = this.#parts
    const newest = cluster.newestLayout
    const before = layoutStates[layoutStates.indexOf(state) - 1]
    assert(newest?.state === before, 'the newest layout advances by one state at a time')
    const finishedMs = state === 'complete' ? this.#nowMs : 0
    cluster.merge(advance(cluster.metadata, { state, finishedMs, ...moved }))
  }

  /**
   * Marks this node as left once it has handed everything over. It may then be stopped, even if the change still waits
   * for another node.
   */
  #markLeft(): void {
    const { selfId, cluster, log } = this.#parts
    const record = cluster.metadata.members.get(selfId)
    const isOutside = !cluster.ring.memberIds.includes(selfId)
    if (!isOutside || record?.state !== 'normal' || !hasHandedOver(this.#parts)) return
    cluster.putMember({ ...record, state: 'left' })
    log.info({}, 'this node has left the cluster and holds no data; it can be stopped')
  }

  async #autoJoin(): Promise<void> {
    const { cluster, peers, clock } = this.#parts
    const waiting = cluster.others.filter(({ id }) => cluster.isWaiting(id) && peers.isUp(id))
    const answers = await askProgress(this.#parts, idsOf(waiting))
    const ids = [...answers].flatMap(([id, { autoJoin }]) => (autoJoin ? [id] : []))
    const nowMs = clock.monotonic()
    if (ids.join() !== this.#joiners.ids) {
      this.#joiners = { ids: ids.join(), sinceMs: nowMs, hasWarned: false }
    }
    if (ids.length === 0 || nowMs - this.#joiners.sinceMs < autoJoinSettleMs) return
    this.#joiners.sinceMs = nowMs
    await this.#announceIfSafe('join', ids, this.#joiners)
  }

  /**
   * The first of the leavers announces their leave. It does so again if a concurrent change has won, but after a cancel only
   * once it has restarted.
   */
  async #autoLeave(): Promise<void> {
    const { selfId, cluster, peers, log } = this.#parts
    const { ring } = cluster
    const ids = this.#leavers.ids.filter((id) => includesMember(targetOf(ring), id))
    if (ids[0] !== selfId || isChanging(ring) || peers.awaited.length > 0) return
    if (this.#isLeaveCancelled) {
      this.#leavers.ids = []
      const advice =
        'restart this host with the former node.processes, or with the present one to leave'
      log.warn({ nodes: ids }, `the leave of the surplus processes was cancelled: ${advice}`)
      return
    }
    await this.#announceIfSafe('leave', ids, this.#leavers)
  }

  /** Announces that the nodes join or leave, unless the plan has warnings. It logs the warnings once for each `group`. */
  async #announceIfSafe(
    action: keyof typeof waitingWords,
    ids: readonly string[],
    group: { hasWarned: boolean }
  ): Promise<void> {
    const { cluster, log } = this.#parts
    const { ring } = cluster
    const sizes = await askProgress(this.#parts, reachableNodes(this.#parts), true)
    if (cluster.ring !== ring || isChanging(ring)) return
    if (action === 'join' && !ids.every((id) => cluster.isWaiting(id))) return
    const names = action === 'join' ? hostNamesOf(this.#parts).shorten(ids) : ids
    const steps = names.map((node) => ({ action, node }))
    const proposal = propose(cluster.metadata, ring, steps, (id) => sizes.has(id))
    const { warnings } = describePlan(this.#parts, proposal, sizes)
    if (warnings.length === 0) this.announce(proposal)
    else if (!group.hasWarned) {
      group.hasWarned = true
      log.warn({ nodes: ids, warnings }, waitingWords[action])
    }
  }

  get #isLeaveCancelled(): boolean {
    const { selfId, cluster } = this.#parts
    const { layouts } = cluster.metadata
    const isOwnLeave = (step: ChangeStep) => step.action === 'leave' && step.node === selfId
    return layouts
      .filter((layout) => layout.number > this.#leavers.sinceLayout && isCancel(layout))
      .some(({ parent }) => findById(layouts, parent)?.steps.some(isOwnLeave))
  }

  #describeNewest(): string {
    const { newestLayout } = this.#parts.cluster
    return `${newestLayout?.id} ${newestLayout?.state}`
  }

  #logState(): void {
    const { cluster, log } = this.#parts
    const newest = cluster.newestLayout
    if (newest === undefined || newest.number === 0 || this.#logged === this.#describeNewest())
      return
    this.#logged = this.#describeNewest()
    const fields = { layout: newest.number, changes: formatChangeSteps(newest.steps) }
    log.info(fields, `the membership change is ${stateWords[newest.state]}`)
  }
}

/**
 * Returns a text that changes whenever the change makes progress. Rows do not count in the joint phase, where they may
 * be new writes.
 */
function describeWorkLeft(
  { epoch, phase }: Ring,
  { answers, holdups, moved }: Omit<Survey, 'latest' | 'isStalled'>
): string {
  const byNode = [...holdups].map(([id, partitions]) => {
    const rows = phase === 'handover' ? (answers.get(id)?.rows ?? []) : []
    return `${id} ${partitions.length} ${sumOf(partitions, (one) => rows[one] ?? 0)}`
  })
  return `${epoch} ${phase === 'filling' ? moved.rowsMoved : 0} ${byNode}`
}

/** Whether a change is running that has not reached its handover. */
function isChanging({ phase }: Ring): boolean {
  return phase === 'filling' || phase === 'joint'
}

const waitingWords = {
  join: 'nodes wait to join; see `anneal node join` and `plan`',
  leave: 'the surplus processes wait to leave'
}

const stateWords = {
  announced: 'in its filling phase: the new replicas receive their data',
  inForce: 'in its joint phase: requests need a quorum in the old and the new layout',
  complete: 'in its handover phase: the former replicas hand over their rows',
  settled: 'settled'
}
