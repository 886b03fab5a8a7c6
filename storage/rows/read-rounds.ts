import type { TimerHandle, Timers } from '../../core/ports.ts'

/** The page cache answers a round within this time. The messages and the commit of a tick wait no longer. */
const roundMsMax = 2
/** A call to the thread pool costs about as much CPU time as four lookups, so fewer keys are not split further. */
const keysPerCallMin = 4
/** A call reads its keys one after the other, and answers all of them together. */
export const keysPerCallMax = 32
/** A tick waits for its reads only while a call of this size is answered in time. */
const keysPerFastCall = 16

/** The point reads that were requested in one event-loop tick. */
export interface ReadRound {
  openReads: number
  timer: TimerHandle | null
  /** The end-of-tick callbacks that wait for this round. Null once it has finished or is late. */
  waiting: (() => void)[] | null
}

/**
 * Keeps the requests of a tick together when some of their rows are not cached. It learns from each
 * round whether the reads come from the page cache or from a slower disk.
 */
export class ReadRounds {
  /** Timers whose tick ends after its reads, if those are fast. Peer messages and commits are scheduled with them. */
  readonly timersAfterReads: Timers
  readonly #timers: Timers
  #keysPerCall = keysPerCallMax
  /** The round of the current tick. */
  #gathering: ReadRound | null = null
  /** The latest round that is worth waiting for. */
  #awaited: ReadRound | null = null

  constructor(timers: Timers) {
    this.#timers = timers
    this.timersAfterReads = {
      set: (callback, delayMs) => timers.set(callback, delayMs),
      clear: (timer) => timers.clear(timer),
      atEndOfTick: (callback) => timers.atEndOfTick(() => this.#afterReads(callback))
    }
  }

  /** How many keys one thread should read in a row. A late round halves the number, and any other round adds one. */
  get keysPerCall(): number {
    return this.#keysPerCall
  }

  /**
   * Adds a read to the round of this tick, and returns the round for `noteAnswer`. The first read's `start` is called at
   * the end of the tick. A tick never waits for a round that has only background reads.
   */
  join(isBackground: boolean, start: () => void): ReadRound {
    const round = this.#gathering ?? this.#open(start)
    round.openReads++
    if (!isBackground && this.#keysPerCall >= keysPerFastCall) this.#awaited = round
    return round
  }

  /** Starts reads that belong to no round. */
  atEndOfTick(start: () => void): void {
    this.#timers.atEndOfTick(start)
  }

  /** Records that one read of the round has its result. */
  noteAnswer(round: ReadRound): void {
    if (--round.openReads === 0) this.#end(round)
  }

  #open(start: () => void): ReadRound {
    const timers = this.#timers
    const round: ReadRound = { openReads: 0, timer: null, waiting: [] }
    this.#gathering = round
    timers.atEndOfTick(() => {
      this.#gathering = null
      // A busy event loop runs a timer before it looks for finished reads, so the verdict waits for the end of that tick.
      round.timer = timers.set(() => timers.atEndOfTick(() => this.#end(round)), roundMsMax)
      start()
    })
    return round
  }

  #afterReads(callback: () => void): void {
    const waiting = this.#awaited?.waiting
    if (waiting) waiting.push(callback)
    else callback()
  }

  #end(round: ReadRound): void {
    const { openReads, timer, waiting } = round
    if (waiting === null) return
    round.waiting = null
    this.#timers.clear(timer)
    this.#keysPerCall =
      openReads === 0
        ? Math.min(keysPerCallMax, this.#keysPerCall + 1)
        : Math.max(keysPerCallMin, Math.floor(this.#keysPerCall / 2))
    // A callback waits for one round only. Under steady load, a later round is always open.
    for (const callback of waiting) this.#timers.atEndOfTick(callback)
  }
}
