/** So much slower than this one another clock may run. */
const driftMax = 0.001

interface Reading {
  readonly theirMs: number
  readonly ownMs: number
}

/**
 * What the monotonic clock of another node says, at the least, as far as that node has told. A deadline by that is never too
 * late, however slow the answer was; too early it is only for what would not have been answered in time either.
 */
export class PeerClock {
  #reading: Reading

  /** It has said `theirMs`, which came at `nowMs`. */
  constructor(theirMs: number, nowMs: number) {
    this.#reading = { theirMs, ownMs: nowMs }
  }

  /** By now, or a little less than that. */
  at(nowMs: number): number {
    return this.#reading.theirMs + nowMs - this.#reading.ownMs
  }

  /** Asked at `askedMs`, it has said `theirMs`; the answer came at `nowMs`. */
  hear(theirMs: number, askedMs: number, nowMs: number): void {
    this.#reading = tighter(this.#reading, { theirMs, ownMs: nowMs }, askedMs)
  }
}

/**
 * Of two readings, the one that says more. The one before does not hold any more where it names a later time than the answer
 * allows: the machine of the other node has stood still.
 */
function tighter(before: Reading, heard: Reading, askedMs: number): Reading {
  const passedMs = (heard.ownMs - before.ownMs) * (1 - driftMax)
  const theirMs = before.theirMs + passedMs
  const isPossible = theirMs <= heard.theirMs + (heard.ownMs - askedMs)
  return isPossible && theirMs > heard.theirMs ? { theirMs, ownMs: heard.ownMs } : heard
}
