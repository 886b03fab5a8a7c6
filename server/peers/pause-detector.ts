/**
 * Hardly a program that is well is that late. The others may take a node for down two and a half heartbeats after it came to a
 * stand, and write anew what was asked of it; its own next heartbeat was due after one.
 */
const stallMs = 1000
/** In that time it has read what had come before. */
const catchUpMs = 1000

/**
 * Notices stalls: times in which this process read no message for a second or more, because it or its machine was paused, because
 * other programs had the processor, or because one tick took long. The cause does not matter: what it reads afterwards may have
 * been given up by its sender. A heartbeat that is late is the evidence. Times are monotonic.
 */
export class StallDetector {
  #dueMs = Number.POSITIVE_INFINITY
  /** When the last stall ended. */
  #endedMs = Number.NEGATIVE_INFINITY

  /** Answers how late this heartbeat is. */
  beat(nowMs: number): number {
    const lateMs = nowMs - this.#dueMs
    if (lateMs > stallMs) this.#endedMs = nowMs
    return lateMs
  }

  /** The next heartbeat is due then. */
  expect(dueMs: number): void {
    this.#dueMs = dueMs
  }

  /** Whether there is a stall, or was a moment ago. */
  hasStalled(nowMs: number): boolean {
    return this.hasStalledSince(nowMs - catchUpMs, nowMs)
  }

  /** Whether there is a stall, or one ended after `sinceMs`. */
  hasStalledSince(sinceMs: number, nowMs: number): boolean {
    return nowMs > this.#dueMs + stallMs || this.#endedMs > sinceMs
  }

  /** Until when messages have been read: as long as a heartbeat is overdue, none has been since it was due. */
  listenedMs(nowMs: number): number {
    return Math.min(nowMs, this.#dueMs)
  }
}
