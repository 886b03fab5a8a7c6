import type { Clock } from '../core/ports.ts'
import { sumOf } from '../core/sum.ts'
import type { HintStore } from '../storage/hints/hint-store.ts'
import type { HintDelivery } from './hinted-handoff/hint-delivery.ts'
import type { SessionTotals } from './schedule/session-totals.ts'

/** The copies of rows that this node knows to be missing between itself and one peer. */
interface PeerEntropy {
  readonly peer: string
  /** Hints that wait, and rows that running sessions have yet to ship. */
  readonly backlog: number
  /** Hints delivered and rows shipped since the start. */
  readonly converged: number
}

interface EntropyBudgetOptions {
  readonly clock: Clock
  readonly regionOf: (peer: string) => string
  readonly peers: () => readonly string[]
  readonly hints: Pick<HintStore, 'countFor'>
  readonly delivery: Pick<HintDelivery, 'doneByTarget'>
  readonly sessions: Pick<SessionTotals, 'initiated'>
}

type Totals = Record<'backlog' | 'diverged' | 'converged', number>
type Sample = { readonly atMs: number; readonly byRegion: ReadonlyMap<string, Totals> }

const windowMs = 30_000
const sampleEveryMs = 2000
const nothing: Totals = { backlog: 0, diverged: 0, converged: 0 }

/**
 * Accounts how fast replicas diverge and converge, by the region of the peer. Every missing copy is in the backlog or
 * has been delivered, so their sum counts the divergence. A write without a hint counts once a session finds it.
 */
export class EntropyBudget {
  readonly #options: EntropyBudgetOptions
  /** The oldest first. Only the first may be older than the window. */
  #samples: Sample[] = []

  constructor(options: EntropyBudgetOptions) {
    this.#options = options
  }

  /** Takes one sample, and resolves with the delay before the next. It runs as a background task. */
  readonly sample = async (): Promise<number> => {
    const now = this.#now()
    const outdated = this.#samples.findLastIndex(({ atMs }) => now.atMs - atMs >= windowMs)
    this.#samples = [...this.#samples.slice(Math.max(0, outdated)), now]
    return sampleEveryMs
  }

  /**
   * The totals since the start, and the rates of the last half minute. A rate is 0 once its total has stopped rising,
   * because the average would go on reporting writes or repairs that have ended.
   */
  get byRegion() {
    const now = this.#now()
    const [first = now] = this.#samples
    const seconds = Math.max(1, (now.atMs - first.atMs) / 1000)
    const recent = this.#samples.findLast(({ atMs }) => now.atMs - atMs >= sampleEveryMs) ?? first
    return [...now.byRegion].map(([region, totals]) => {
      const gainSince = ({ byRegion }: Sample, total: keyof Totals) =>
        totals[total] - (byRegion.get(region) ?? nothing)[total]
      const rateOf = (total: keyof Totals) =>
        gainSince(recent, total) === 0 ? 0 : gainSince(first, total) / seconds
      return {
        region,
        ...totals,
        divergingPerSecond: rateOf('diverged'),
        convergingPerSecond: rateOf('converged')
      }
    })
  }

  /** Yields a peer once for its hints, and once for its sessions. */
  *#byPeer(): Iterable<PeerEntropy> {
    const { peers, hints, delivery, sessions } = this.#options
    for (const peer of peers()) {
      yield { peer, backlog: hints.countFor(peer), converged: delivery.doneByTarget.get(peer) ?? 0 }
    }
    // The initiator counts a session for both sides.
    for (const [peer, rows] of sessions.initiated) yield { peer, ...rows }
  }

  #now(): Sample {
    const { clock, regionOf } = this.#options
    const byRegion = new Map<string, Totals>()
    for (const [region, peers] of Map.groupBy(this.#byPeer(), ({ peer }) => regionOf(peer))) {
      const sum = (field: 'backlog' | 'converged') => sumOf(peers, (peer) => peer[field])
      const last = this.#samples.at(-1)?.byRegion.get(region) ?? nothing
      // The backlog of a cancelled session and the totals of a removed peer disappear, but the counters must not fall.
      const converged = Math.max(last.converged, sum('converged'))
      const diverged = Math.max(last.diverged, converged + sum('backlog'))
      byRegion.set(region, { backlog: sum('backlog'), diverged, converged })
    }
    return { atMs: clock.monotonic(), byRegion }
  }
}
