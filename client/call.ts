import type { Answer } from './answer.ts'
import type { HeaderMap } from './transport.ts'

/** What a method of the client asks of a node. It may take several attempts. */
export interface Call {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'PATCH' | 'POST' | 'DELETE'
  readonly path: string
  /** The key of a call on one key. Only such a call goes to a replica, or into a batch. */
  readonly key?: { readonly bucket: string; readonly name: string }
  readonly headers?: HeaderMap
  readonly body?: Uint8Array
  /** The time that the server may take. */
  readonly serverTimeoutMs?: number | undefined
  readonly signal?: AbortSignal | undefined
  readonly onMinority?: (() => void) | undefined
  /** Whether the call is a write with the quorum `available`. It fails early at a silent node, so that the next call can go to another. */
  readonly isAvailableWrite?: boolean
  /** Whether the call may be sent again although a node may have applied it. Default: true for GET and HEAD. */
  readonly isSafeToRetry?: boolean
  /**
   * A write that a consistent bucket can keep a receipt for is `supported`. The caller then gives its attempts an
   * idempotency key, and each is a `first attempt` or a `repeat`.
   */
  readonly idempotency?: 'supported' | 'first attempt' | 'repeat' | undefined
  /** A write with an unknown outcome is repeated at least until this time, by `performance.now`, even while all nodes refuse it. */
  readonly repeatUntilMs?: number
  /** Whether the answer has `chunks`. The time limit then ends with the headers. */
  readonly isStream?: boolean
  /** Whether the process may exit while the request is open. */
  readonly isBackground?: boolean
  /** For a call that waits: returns the call for the next node, which waits only for the time that is left. */
  readonly remainder?: () => Call
  /** Accepts responses other than 2xx. */
  readonly isAccepted?: (answer: Answer) => boolean
}

/** One request for a call. */
export interface CallAttempt {
  readonly node: string
  readonly call: Call
  /** The headers that the client adds to those of the call. */
  readonly headers: HeaderMap
  /** By `performance.now`. */
  readonly deadlineMs: number
  /** Whether the request is given up if its node is silent, because the call can go on at another. */
  readonly mayLeaveSilentNode: boolean
}
