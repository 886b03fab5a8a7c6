/** A duration is recent for this long after its operation has ended. */
const recentForMs = 1000
/** Slow operations are sustained once this many in a row have been slow, over at least this time. */
const sustained = { count: 3, ms: 700 }
/** One operation that takes this long is enough, because no further one may ever start. */
const hangMs = 1000

/** The slow operations since the last fast one. */
interface SlowRun {
  readonly startedMs: number
  /** The durations of the latest operations, the newest last. */
  latestMs: number[]
}

/** How long the operations of one kind have taken lately, such as the syncs of a disk. All times are monotonic. */
export class Durations {
  /** An operation that takes less is never slow. */
  readonly #floorMs: number
  /** The start of each unfinished operation, the oldest first. */
  readonly #open = new Set<{ readonly startedMs: number }>()
  #last = { ms: 0, endedMs: -Infinity }
  #peak = this.#last
  #run: SlowRun | null = null

  constructor(floorMs: number) {
    this.#floorMs = floorMs
  }

  /** Notes the start of an operation that may hang. Returns the function that notes its end. */
  begin(startedMs: number): () => void {
    const operation = { startedMs }
    this.#open.add(operation)
    return () => this.#open.delete(operation)
  }

  /** Adds the duration of an operation that has ended. */
  add(ms: number, nowMs: number): void {
    this.#last = { ms, endedMs: nowMs }
    if (ms >= this.#peak.ms || nowMs - this.#peak.endedMs > recentForMs) this.#peak = this.#last
    if (ms < this.#floorMs) {
      this.#run = null
      return
    }
    this.#run ??= { startedMs: nowMs - ms, latestMs: [] }
    this.#run.latestMs = [...this.#run.latestMs, ms].slice(-sustained.count)
  }

  /** The longest of the recent and the unfinished operations. 0 if there is none. */
  recentMs(nowMs: number): number {
    const recent = [this.#peak, this.#last].find(({ endedMs }) => nowMs - endedMs <= recentForMs)
    return Math.max(recent?.ms ?? 0, this.#oldestOpenMs(nowMs))
  }

  /** Like `recentMs`, but an idle node still reports its last operation. Otherwise every busy node would look slow beside it. */
  usualMs(nowMs: number): number {
    return Math.max(this.recentMs(nowMs), this.#last.ms)
  }

  /** The time that the operations keep taking, if they are slow or hang. Otherwise 0. */
  sustainedMs(nowMs: number): number {
    const openMs = this.#oldestOpenMs(nowMs)
    if (openMs >= hangMs) return openMs
    const run = this.#run
    const { endedMs } = this.#last
    if (run === null || nowMs - endedMs > recentForMs) return 0
    const isSustained =
      run.latestMs.length === sustained.count && endedMs - run.startedMs >= sustained.ms
    return isSustained ? Math.min(...run.latestMs) : 0
  }

  #oldestOpenMs(nowMs: number): number {
    const [oldest] = this.#open
    return oldest === undefined ? 0 : nowMs - oldest.startedMs
  }
}
