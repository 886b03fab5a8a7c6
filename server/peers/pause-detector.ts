/**
 * The delay that counts as a pause. It is below the time after which peers consider this node down and repeat its
 * writes elsewhere.
 */
const pauseMs = 1000
/** The time a process needs to read what arrived during a pause. */
const catchUpMs = 1000

/**
 * Detects process pauses by a late heartbeat timer. The cause does not matter (SIGSTOP, a suspended
 * machine, no processor time, a long tick): the senders of the requests that the process reads
 * afterwards may have given up. Times are monotonic.
 */
export class PauseDetector {
  /** When the next heartbeat is due. */
  dueMs = Infinity
  #endedMs = -Infinity

  /** Records a heartbeat and returns how late it is. */
  beat(nowMs: number): number {
    const lateMs = nowMs - this.dueMs
    if (lateMs > pauseMs) this.#endedMs = nowMs
    return lateMs
  }

  /** Whether a pause is in progress, or ended after `sinceMs`. */
  wasPaused(nowMs: number, sinceMs = nowMs - catchUpMs): boolean {
    return nowMs > this.dueMs + pauseMs || this.#endedMs > sinceMs
  }
}
