import { findById, idsOf } from '../../core/lists.ts'
import { type ChangeStep, includesMember } from '../../ring/layout.ts'
import { isCancel, type Proposal, propose } from '../../ring/membership/transitions.ts'
import { type Ring, targetOf } from '../../ring/ring.ts'
import { hostNamesOf, type MembershipParts, reachableNodes } from './membership-parts.ts'
import type { ProgressAnswers, ProgressReports } from './progress.ts'

export interface AutomaticChangesOptions
  extends Pick<MembershipParts, 'selfId' | 'cluster' | 'peers' | 'health' | 'clock' | 'log'> {
  readonly progress: Pick<ProgressReports, 'ask'>
  /** Returns the dangers for which an operator's commit of the proposal would need force. */
  readonly warningsOf: (proposal: Proposal, answers: ProgressAnswers) => readonly string[]
}

/** Nodes that join or leave in one change. */
interface Group {
  readonly ids: readonly string[]
  /** Whether the warnings that hold the change back have been logged. */
  hasWarned: boolean
}

/** How long the joining nodes must stay the same before their join is announced. More of them may be starting. */
const joinSettleMs = 5000

const waitingMessages = {
  join: 'nodes wait to join; see `anneal node join` and `plan`',
  leave: 'the surplus processes wait to leave'
}

/**
 * Announces the changes that need no operator: the join of nodes that ask for it, and the leave of a host's surplus
 * processes. A change whose plan has warnings is left to an operator.
 */
export class AutomaticChanges {
  readonly #options: AutomaticChangesOptions
  readonly #announce: (proposal: Proposal) => void
  /** The nodes that ask to join, and the monotonic time since which they have waited for the next attempt. */
  #joiners: (Group & { sinceMs: number }) | null = null
  /** The surplus processes of this host, if this node is one of them, and the newest layout when it learned that. */
  #leavers: (Group & { readonly sinceLayout: number }) | null = null

  constructor(options: AutomaticChangesOptions, announce: (proposal: Proposal) => void) {
    this.#options = options
    this.#announce = announce
  }

  /** Makes these nodes, of which this node is one, leave in one change as soon as that has no dangers. */
  leaveTogether(ids: readonly string[]): void {
    const sinceLayout = this.#options.cluster.newestLayout?.number ?? 0
    this.#leavers = { ids, sinceLayout, hasWarned: false }
  }

  /** Announces the join of the waiting nodes that ask for it, once no further one has come for a while. */
  async joinIfDue(): Promise<void> {
    const { cluster, peers, clock, progress } = this.#options
    const waiting = cluster.others.filter(({ id }) => cluster.isWaiting(id) && peers.isUp(id))
    const answers = await progress.ask(idsOf(waiting))
    const ids = [...answers].flatMap(([id, { autoJoin }]) => (autoJoin ? [id] : []))
    const nowMs = clock.monotonic()
    if (this.#joiners === null || ids.join() !== this.#joiners.ids.join()) {
      this.#joiners = { ids, sinceMs: nowMs, hasWarned: false }
    }
    if (ids.length === 0 || nowMs - this.#joiners.sinceMs < joinSettleMs) return
    this.#joiners.sinceMs = nowMs
    await this.#announceIfSafe('join', ids, this.#joiners)
  }

  /**
   * Announces the leave of the surplus processes, if this node is the first of them. It does so again if a concurrent
   * change has won. After an operator's cancel, it does so again only once it has restarted.
   */
  async leaveIfDue(): Promise<void> {
    const { selfId, cluster, peers, log } = this.#options
    const { ring } = cluster
    const leavers = this.#leavers
    if (leavers === null) return
    const ids = leavers.ids.filter((id) => includesMember(targetOf(ring), id))
    if (ids[0] !== selfId || isChanging(ring) || peers.awaited.length > 0) return
    if (this.#isLeaveCancelledSince(leavers.sinceLayout)) {
      this.#leavers = null
      const advice =
        'restart this host with the former node.processes, or with the present one to leave'
      log.warn({ nodes: ids }, `the leave of the surplus processes was cancelled: ${advice}`)
      return
    }
    await this.#announceIfSafe('leave', ids, leavers)
  }

  /** Announces that the nodes join or leave, unless the plan has warnings. It logs the warnings once for each `group`. */
  async #announceIfSafe(
    action: 'join' | 'leave',
    ids: readonly string[],
    group: Group
  ): Promise<void> {
    const { cluster, health, log, progress, warningsOf } = this.#options
    const { ring } = cluster
    const sizes = await progress.ask(reachableNodes({ cluster, health }), { wantsSizes: true })
    if (cluster.ring !== ring || isChanging(ring)) return
    if (action === 'join' && !ids.every((id) => cluster.isWaiting(id))) return
    const names = action === 'join' ? hostNamesOf({ cluster }).shorten(ids) : ids
    const steps = names.map((node) => ({ action, node }))
    const proposal = propose(cluster.metadata, ring, steps, (id) => sizes.has(id))
    const warnings = warningsOf(proposal, sizes)
    if (warnings.length === 0) this.#announce(proposal)
    else if (!group.hasWarned) {
      group.hasWarned = true
      log.warn({ nodes: ids, warnings }, waitingMessages[action])
    }
  }

  #isLeaveCancelledSince(layoutNumber: number): boolean {
    const { selfId, cluster } = this.#options
    const { layouts } = cluster.metadata
    const isOwnLeave = (step: ChangeStep) => step.action === 'leave' && step.node === selfId
    return layouts
      .filter((layout) => layout.number > layoutNumber && isCancel(layout))
      .some(({ parent }) => findById(layouts, parent)?.steps.some(isOwnLeave))
  }
}

/** Whether a change is running that has not reached its handover. */
function isChanging({ phase }: Ring): boolean {
  return phase === 'filling' || phase === 'joint'
}
