import type { Clock } from '../../core/ports.ts'
import {
  noCounters,
  type PartitionOutcome,
  type SessionCounters,
  type SessionOutcome
} from '../anti-entropy/session-outcome.ts'
import type { OutgoingSession, StartSession } from './session.ts'

/** One exchange in progress that this node began. */
export interface ExchangeInFlight {
  readonly peer: string
  /** Those that it is not done with. */
  readonly partitions: readonly number[]
  /** The run that wanted it; null: background repair. */
  readonly run: string | null
  /** Wall clock. */
  readonly startedAtMs: number
  readonly counters: SessionCounters
}

export interface ExchangeSpec {
  readonly peer: string
  readonly partitions: readonly number[]
  readonly run: string | null
  readonly recompute: readonly number[]
  readonly dryRun: boolean
  readonly onProgress: (counters: SessionCounters) => void
  /** How partitions have ended, of each once: as soon as it is known, which may be long before `onEnd`. */
  readonly onSettled: (outcomes: ReadonlyMap<number, PartitionOutcome>) => void
  readonly onEnd: (outcome: SessionOutcome) => void
}

interface Entry {
  readonly spec: ExchangeSpec
  readonly running: OutgoingSession
  readonly startedAtMs: number
  readonly progress: { counters: SessionCounters }
  readonly settled: ReadonlySet<number>
}

/**
 * The exchanges that this node has begun: bounded in number, and one with a peer at the most, since two would only
 * wait for each other's partitions.
 */
export class OutgoingSessions {
  readonly #begin: StartSession
  readonly #clock: Clock
  readonly #concurrency: number
  readonly #entries = new Set<Entry>()

  constructor(begin: StartSession, clock: Clock, concurrency: number) {
    this.#begin = begin
    this.#clock = clock
    this.#concurrency = concurrency
  }

  get freeSlots(): number {
    return this.#concurrency - this.#entries.size
  }

  get inFlight(): readonly ExchangeInFlight[] {
    return [...this.#entries].map(describe)
  }

  /** Those of the partitions that none of the exchanges in progress is still about. */
  free(partitions: readonly number[]): readonly number[] {
    const taken = new Set<number>()
    for (const entry of this.#entries) for (const id of partitionsLeft(entry)) taken.add(id)
    return taken.size === 0 ? partitions : partitions.filter((id) => !taken.has(id))
  }

  isRunningWith(peer: string): boolean {
    for (const { spec } of this.#entries) if (spec.peer === peer) return true
    return false
  }

  begin(spec: ExchangeSpec): void {
    const progress = { counters: noCounters }
    const settled = new Set<number>()
    const settle = (outcomes: ReadonlyMap<number, PartitionOutcome>): void => {
      const news = new Map([...outcomes].filter(([partition]) => !settled.has(partition)))
      for (const partition of news.keys()) settled.add(partition)
      spec.onSettled(news)
    }
    const running = this.#begin({
      peer: spec.peer,
      partitions: spec.partitions,
      recompute: spec.recompute,
      dryRun: spec.dryRun,
      onProgress: (counters) => {
        progress.counters = counters
        spec.onProgress(counters)
      },
      onSettled: settle
    })
    const entry: Entry = { spec, running, startedAtMs: this.#clock.now(), progress, settled }
    this.#entries.add(entry)
    void running.done.then((outcome) => {
      this.#entries.delete(entry)
      settle(outcome.partitions)
      spec.onEnd(outcome)
    })
  }

  /** Ends the exchanges that this is true of. */
  cancel(reason: string, isMeant: (exchange: ExchangeInFlight) => boolean = () => true): void {
    for (const entry of this.#entries) {
      if (isMeant(describe(entry))) entry.running.cancel(reason)
    }
  }
}

function describe(entry: Entry): ExchangeInFlight {
  const { spec, startedAtMs, progress } = entry
  const { peer, run } = spec
  return { peer, partitions: partitionsLeft(entry), run, startedAtMs, counters: progress.counters }
}

function partitionsLeft({ spec, settled }: Entry): readonly number[] {
  return spec.partitions.filter((partition) => !settled.has(partition))
}
