/** A duration is recent for this long after its operation has ended. */
const recentForMs = 1000
/** A slow operation is evidence for this long. Quick ones do not erase it, because most packets of a lossy link arrive in time. */
const evidenceForMs = 5000
const evidenceMax = 32
/** Slow operations are sustained once there are this many, and one or the other of them has been running for this long. */
const sustained = { count: 3, ms: 700 }
/** One operation that takes this long is enough, because no further one may ever start. */
const stuckMs = 1000

/** An operation that has run for `ms` until `endedMs`. */
export interface Operation {
  readonly ms: number
  readonly endedMs: number
}

/** How long the operations of one kind have taken lately, such as the syncs of a disk. All times are monotonic. */
export class Durations {
  /** An operation that takes less is never slow. */
  readonly #floorMs: number
  /** The start of each unfinished operation, the oldest first. */
  readonly #open = new Set<{ readonly startedMs: number }>()
  #last: Operation = { ms: 0, endedMs: -Infinity }
  #peak = this.#last
  /** The latest slow operations, the newest last. */
  #slow: readonly Operation[] = []

  constructor(floorMs: number) {
    this.#floorMs = floorMs
  }

  /** When the latest operation has ended. */
  get lastEndedMs(): number {
    return this.#last.endedMs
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
    if (ms >= this.#floorMs) this.#slow = [...this.#slow.slice(1 - evidenceMax), this.#last]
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

  /** Like `usualMs`, with the slow operations that are still evidence. A peer must not stand out by a stall that both have had. */
  worstMs(nowMs: number): number {
    return Math.max(this.usualMs(nowMs), ...this.#evidence(nowMs).map(({ ms }) => ms))
  }

  /**
   * The time that the operations keep taking, if they are slow or hang. Otherwise 0. `busyMs` returns the part of an operation's
   * time for which a busy event loop may be to blame.
   */
  sustainedMs(nowMs: number, busyMs: (operation: Operation) => number): number {
    const net = (one: Operation) => ({ ms: one.ms - busyMs(one), endedMs: one.endedMs })
    const openMs = this.#oldestOpenMs(nowMs)
    if (openMs >= stuckMs) return Math.max(0, net({ ms: openMs, endedMs: nowMs }).ms)
    const slow = this.#evidence(nowMs)
      .map(net)
      .filter(({ ms }) => ms >= this.#floorMs)
    const isRecent = slow.some(({ endedMs }) => nowMs - endedMs <= recentForMs)
    if (!isRecent || coveredMs(slow) < sustained.ms) return 0
    return slow.map(({ ms }) => ms).sort((a, b) => b - a)[sustained.count - 1] ?? 0
  }

  #evidence(nowMs: number): Operation[] {
    return this.#slow.filter(({ endedMs }) => nowMs - endedMs <= evidenceForMs)
  }

  #oldestOpenMs(nowMs: number): number {
    const [oldest] = this.#open
    return oldest === undefined ? 0 : nowMs - oldest.startedMs
  }
}

/** The time during which at least one of the operations was running. They are ordered by their ends. */
function coveredMs(operations: readonly Operation[]): number {
  let covered = 0
  let countedFromMs = Infinity
  for (const { ms, endedMs } of operations.toReversed()) {
    covered += Math.max(0, Math.min(endedMs, countedFromMs) - (endedMs - ms))
    countedFromMs = Math.min(countedFromMs, endedMs - ms)
  }
  return covered
}
