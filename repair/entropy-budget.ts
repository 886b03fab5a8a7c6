import { sumOf } from '../core/lists.ts'
import type { Clock } from '../core/ports.ts'
import { RecentRate } from '../core/recent-rate.ts'
import type { HintStore } from '../storage/hints/hint-store.ts'
import type { HintedRows } from '../storage/hints/hinted-rows.ts'
import type { HintDelivery } from './hinted-handoff/hint-delivery.ts'
import type { PriorityMarks } from './schedule/priority-marks.ts'
import type { RepairService } from './schedule/repair-service.ts'
import { rowsLeftIn } from './schedule/repair-work.ts'

interface EntropyBudgetOptions {
  readonly selfId: string
  readonly clock: Clock
  readonly regionOf: (id: string) => string
  readonly peers: () => readonly string[]
  readonly isUp: (id: string) => boolean
  readonly hints: Pick<HintStore, 'countFor' | 'isReady' | 'hintedRows' | 'forgetHinted'>
  readonly delivery: Pick<HintDelivery, 'counters'>
  readonly marks: Pick<PriorityMarks, 'unhintedByTarget'>
  readonly service: Pick<RepairService, 'totals' | 'outgoing'>
}

/** Copies of rows that `node` lacks or has lacked, and that come from `region`. */
type Entry = Record<'node' | 'region', string> &
  Partial<Record<'backlog' | 'hints' | 'diverged' | 'unhinted' | 'converged', number>>

const sampleEveryMs = 600

/**
 * Accounts how fast replicas diverge and converge. A copy diverges when a replica misses a write, whether or not a hint
 * is kept. The rows that a session discovers diverged earlier, so they add only to the backlog.
 */
export class EntropyBudget {
  readonly #options: EntropyBudgetOptions
  readonly #rates = new Map<string, RecentRate>()

  constructor(options: EntropyBudgetOptions) {
    this.#options = options
  }

  /** Takes one sample, and resolves with the delay before the next. It runs as a background task. */
  readonly sample = async (): Promise<number> => {
    this.accounts()
    return sampleEveryMs
  }

  /** Takes a sample. Returns the totals since the start and the recent rates, by the node that lacks the copies and their region. */
  accounts() {
    const groups = Map.groupBy(this.#entries(), ({ node, region }) => `${node} ${region}`)
    return [...groups].map(([key, entries]) => {
      const total = (field: Exclude<keyof Entry, 'node' | 'region'>) =>
        sumOf(entries, (entry) => entry[field] ?? 0)
      const rateOf = (field: Parameters<typeof total>[0]) => {
        const create = () => new RecentRate(this.#options.clock)
        const rate = this.#rates.getOrInsertComputed(`${key} ${field}`, create)
        rate.observe(total(field))
        return rate
      }
      const [{ node, region }] = entries as [Entry]
      const converging = rateOf('converged')
      return {
        node,
        region,
        backlog: total('backlog'),
        hints: total('hints'),
        hinted: this.#hintedRows(node),
        diverged: total('diverged'),
        converged: total('converged'),
        divergingPerSecond: rateOf('diverged').lastingPerSecond,
        convergingPerSecond: converging.perSecond,
        isStarting: converging.isStarting,
        measuredSeconds: converging.measuredSeconds,
        lacksHints: rateOf('unhinted').lastingPerSecond > 0
      }
    })
  }

  /** A node that is up gets rows in other ways too, so only the hints that still wait for it count. */
  #hintedRows(node: string): HintedRows[] {
    const { selfId, hints, isUp } = this.#options
    if (node === selfId || isUp(node)) hints.forgetHinted(node)
    return node === selfId ? [] : hints.hintedRows(node)
  }

  *#entries(): Iterable<Entry> {
    const { selfId, regionOf, peers, hints, delivery, marks, service } = this.#options
    const region = regionOf(selfId)
    const { byPeer } = service.totals
    const { doneByTarget } = delivery.counters
    for (const peer of peers()) {
      const backlog = hints.countFor(peer)
      const converged = doneByTarget.get(peer) ?? 0
      const unhinted = marks.unhintedByTarget.get(peer) ?? 0
      // The count of hints also rises while they are indexed after a start.
      const diverged = hints.isReady ? backlog + converged + unhinted : 0
      yield { node: peer, region, backlog, hints: backlog, diverged, unhinted, converged }
      // The receiver counts the rows of sessions, so that the rate carries over to a session of another initiator.
      const received = byPeer.get(peer)?.counters.rowsReceived ?? 0
      yield { node: selfId, region: regionOf(peer), converged: received }
    }
    for (const { peer, request, counters } of service.outgoing.inFlight) {
      // Until a row has moved, the session does not tell which side lacks rows.
      const hasDirection = counters.rowsSent + counters.rowsReceived > 0
      if (request.catchesUp || !hasDirection) continue
      const backlog = rowsLeftIn(counters, request.partitions.length)
      yield counters.rowsSent > counters.rowsReceived
        ? { node: peer, region, backlog }
        : { node: selfId, region: regionOf(peer), backlog }
    }
  }
}
