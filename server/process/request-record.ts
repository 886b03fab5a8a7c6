import { type AnnealError, notReady } from '../../core/errors.ts'
import type { Clock } from '../../core/ports.ts'
import type { Trace } from '../../core/trace.ts'
import type { Hold } from './fair-share.ts'

/** What every step of a request needs to know about it. The entrance makes the record, and all steps get the same one. */
export interface RequestRecord {
  readonly deadline: RequestDeadline
  /** The memory of the client's request. Without it, large values count as this node's own work. */
  readonly memory?: Hold | undefined
  readonly trace?: Trace | undefined
  /** A read fetches no large value for a caller that has disconnected. */
  readonly caller?: { readonly isConnected: boolean } | undefined
  /**
   * Whether the client has given up. A write asks at the moment when it gets its version or its ballot, or goes to another node,
   * and nothing may wait between the answer and that step. Only the node that has the client's connection can tell.
   */
  readonly hasLeft?: (() => boolean) | undefined
  /**
   * Called when a write begins. After a process pause, it waits until the node has read its connections, because `hasLeft` cannot
   * know before that. Returns the monotonic time at which the client was last known to be waiting, or throws if the client has
   * left. Without this function, that time is the start of the request.
   */
  readonly stillWanted?: (() => number | Promise<number>) | undefined
}

/** Returns the error for a request whose client has left. */
export function abandoned(node: string): AnnealError {
  return notReady(`node ${node} did not apply this: the client disconnected`)
}

/** The time by which a request must have its answer. Every wait of the request counts against it. */
export class RequestDeadline {
  /** Both times are monotonic. */
  readonly startedMs: number
  readonly atMs: number
  readonly timeoutMs: number
  /** `chosen`: the caller has named the timeout. A `default` timeout grows with the size of the work. */
  readonly origin: 'chosen' | 'default'
  readonly #clock: Clock

  constructor(clock: Clock, startedMs: number, timeoutMs: number, origin: 'chosen' | 'default') {
    this.#clock = clock
    this.startedMs = startedMs
    this.timeoutMs = timeoutMs
    this.atMs = startedMs + timeoutMs
    this.origin = origin
  }

  /** The time that is left, in whole milliseconds. It is 0 once the deadline has passed. */
  get leftMs(): number {
    return Math.max(0, Math.ceil(this.atMs - this.#clock.monotonic()))
  }

  /** Returns a deadline with the same timeout from now on, for the next step of a request that repeats its steps. */
  restarted(): RequestDeadline {
    return new RequestDeadline(this.#clock, this.#clock.monotonic(), this.timeoutMs, this.origin)
  }

  /** Returns the deadline of a first step that must leave half of the remaining time to the next. */
  halved(): RequestDeadline {
    const timeoutMs = this.timeoutMs - Math.floor(this.leftMs / 2)
    return new RequestDeadline(this.#clock, this.startedMs, timeoutMs, this.origin)
  }

  /** Returns a deadline that is `extraMs` later, unless the caller has chosen the timeout. */
  allowing(extraMs: number): RequestDeadline {
    if (this.origin === 'chosen' || extraMs === 0) return this
    return new RequestDeadline(this.#clock, this.startedMs, this.timeoutMs + extraMs, 'default')
  }
}

/** Returns the record of a request that this node makes for itself. */
export function ownRequest(
  clock: Clock,
  timeoutMs: number,
  origin: RequestDeadline['origin'] = 'chosen'
): RequestRecord {
  return { deadline: new RequestDeadline(clock, clock.monotonic(), timeoutMs, origin) }
}
