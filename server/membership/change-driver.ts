import { assert } from '../../core/assert.ts'
import { formatChangeSteps } from '../../core/change-steps.ts'
import { sumOf } from '../../core/lists.ts'
import { type Layout, layoutStates } from '../../ring/layout.ts'
import { advance, announce, type Proposal } from '../../ring/membership/transitions.ts'
import type { Ring } from '../../ring/ring.ts'
import { AutomaticChanges, type AutomaticChangesOptions } from './automatic-changes.ts'
import { type MembershipParts, reachableNodes } from './membership-parts.ts'
import { holdupsOf, type Survey } from './phase-conditions.ts'
import {
  type MovedTotals,
  type ProgressAnswers,
  type ProgressReports,
  totalMoved
} from './progress.ts'

interface ChangeDriverOptions
  extends AutomaticChangesOptions,
    Pick<MembershipParts, 'random' | 'pollMs'> {
  readonly progress: Pick<ProgressReports, 'ask' | 'hasHandedOver'>
}

/** The state that the newest layout reaches when the ring's phase ends. */
const nextState = { filling: 'inForce', joint: 'complete', handover: 'settled' } as const
/** How long a node must be silent before a change may go on without it. This is longer than a restart. */
const longGoneMs = 30_000
/** A change counts as stalled if the surveys have found the same work left for this long. */
const stalledMs = 10_000
const layoutIdBytes = 8

const stateWords = {
  announced: 'in its filling phase: the new replicas receive their data',
  inForce: 'in its joint phase: requests need a quorum in the old and the new layout',
  complete: 'in its handover phase: the former replicas hand over their rows',
  settled: 'settled'
}

/**
 * Advances a membership change through its phases, and starts the automatic changes. Any node could do this safely at
 * any time. To save messages, only the reachable member with the lowest id does.
 */
export class ChangeDriver {
  readonly #options: ChangeDriverOptions
  readonly #automatic: AutomaticChanges
  /** When each node was first found silent, by the monotonic clock. */
  readonly #silentSinceMs = new Map<string, number>()
  /** The latest answer of each node about one layout. They are kept so that the totals do not fall while a node is down. */
  #latest: { readonly layoutId: string | undefined; readonly answers: ProgressAnswers } | null =
    null
  /** The work that the latest survey found, and when a survey first found it. */
  #workLeft: { readonly description: string; readonly sinceMs: number } | null = null
  /** The newest layout as it was when this node started, or last logged its state. */
  #logged: Layout | undefined

  constructor(options: ChangeDriverOptions) {
    const { cluster } = options
    this.#options = options
    this.#automatic = new AutomaticChanges(options, (proposal) => this.announce(proposal))
    this.#logged = cluster.newestLayout
    cluster.onChange(() => this.#logState())
  }

  /** Runs one step of the background task, and resolves with the delay before the next. */
  readonly run = async (): Promise<number> => {
    const { selfId, cluster, peers, health, pollMs } = this.#options
    this.#markLeft()
    await this.#automatic.leaveIfDue()
    const { phase, memberIds } = cluster.ring
    const isDriver = memberIds.find(health.isOperational) === selfId
    if (!isDriver || peers.awaited.length > 0) return pollMs
    if (phase === 'settled' || phase === 'handover') await this.#automatic.joinIfDue()
    const { ring } = cluster
    if (ring.phase === 'settled') return pollMs
    const { moved, holdups } = await this.survey()
    if (cluster.ring === ring && holdups.size === 0) this.#advance(nextState[ring.phase], moved)
    // The driver polls faster during a change. It polls fastest in a phase that has just begun, which may have no work,
    // and in the joint phase, in which every request needs two quorums.
    const isPressing = cluster.ring !== ring || ring.phase === 'joint'
    return isPressing ? pollMs / 5 : pollMs / 2
  }

  /** See `AutomaticChanges.leaveTogether`. */
  leaveTogether(ids: readonly string[]): void {
    this.#automatic.leaveTogether(ids)
  }

  /** Whether this node is outside the ring and holds no data, and no running change may still ask it about that. */
  get isDispensable(): boolean {
    const { selfId, cluster, progress } = this.#options
    const { phase, memberIds } = cluster.ring
    const isOutside = !memberIds.includes(selfId) && cluster.self?.state !== 'normal'
    return phase === 'settled' && isOutside && progress.hasHandedOver
  }

  /** Asks all nodes what the running change waits for. The result is void if the ring has changed meanwhile. */
  async survey(): Promise<Survey> {
    const { cluster, health, clock, progress } = this.#options
    const { ring, metadata, digest: metadataDigest } = cluster
    const reachable = reachableNodes({ cluster, health })
    const answers = await progress.ask(reachable)
    const nowMs = clock.monotonic()
    for (const id of ring.memberIds) {
      if (answers.has(id)) this.#silentSinceMs.delete(id)
      else if (!this.#silentSinceMs.has(id)) this.#silentSinceMs.set(id, nowMs)
    }
    const isLongGone = (id: string) => nowMs - (this.#silentSinceMs.get(id) ?? nowMs) >= longGoneMs
    const holdups = holdupsOf({ metadata, metadataDigest, ring, answers, reachable, isLongGone })

    if (cluster.ring === ring) this.#remember(metadata.layouts.at(-1)?.id, answers)
    const latest: ProgressAnswers = this.#latest?.answers ?? new Map()
    const moved = totalMoved(latest)
    const description = describeWorkLeft(ring, { answers, holdups, moved })
    if (this.#workLeft?.description !== description)
      this.#workLeft = { description, sinceMs: nowMs }
    const isStalled = nowMs - this.#workLeft.sinceMs >= stalledMs
    return { answers, latest, holdups, moved, isStalled }
  }

  /** Announces a layout and returns its number. Errors: those of `announce`. */
  announce(proposal: Proposal): number {
    const { selfId, cluster, random } = this.#options
    const id = `${selfId}/${random.bytes(layoutIdBytes).toHex()}`
    cluster.merge(announce(cluster.metadata, cluster.ring, proposal, { id, nowMs: this.#nowMs }))
    const newest = cluster.newestLayout
    assert(newest !== undefined, 'a node that has announced a layout knows one')
    return newest.number
  }

  /** The wall-clock time as a layout stores it: a whole number that is not negative. */
  get #nowMs(): number {
    return Math.max(0, Math.floor(this.#options.clock.now()))
  }

  /** Adds answers to the latest ones. Those about another layout are dropped. */
  #remember(layoutId: string | undefined, answers: ProgressAnswers): void {
    const latest = this.#latest
    const earlier = latest !== null && latest.layoutId === layoutId ? latest.answers : []
    this.#latest = { layoutId, answers: new Map([...earlier, ...answers]) }
  }

  #advance(
    state: 'inForce' | 'complete' | 'settled',
    { rowsMoved, bytesMoved }: MovedTotals
  ): void {
    const { cluster } = this.#options
    const before = layoutStates[layoutStates.indexOf(state) - 1]
    assert(
      cluster.newestLayout?.state === before,
      'the newest layout advances by one state at a time'
    )
    // The facts of a layout merge by their maximum, so a time of 0 leaves the stored one as it is.
    const finishedMs = state === 'complete' ? this.#nowMs : 0
    cluster.merge(advance(cluster.metadata, { state, finishedMs, rowsMoved, bytesMoved }))
  }

  /**
   * Marks this node as left once it has handed everything over. It may then be stopped, even if the change still waits
   * for another node.
   */
  #markLeft(): void {
    const { selfId, cluster, progress, log } = this.#options
    const record = cluster.metadata.members.get(selfId)
    const isOutside = !cluster.ring.memberIds.includes(selfId)
    if (!isOutside || record?.state !== 'normal' || !progress.hasHandedOver) return
    cluster.putMember({ ...record, state: 'left' })
    log.info({}, 'this node has left the cluster and holds no data; it can be stopped')
  }

  /** Logs each state of a change once. Layout 0 founds the cluster, and is no change. */
  #logState(): void {
    const { cluster, log } = this.#options
    const newest = cluster.newestLayout
    if (newest === undefined || newest.number === 0) return
    if (newest.id === this.#logged?.id && newest.state === this.#logged.state) return
    this.#logged = newest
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
