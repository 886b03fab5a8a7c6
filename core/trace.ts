/** The interfaces for tracing a request through the cluster. */

export type SpanAttributes = Readonly<Record<string, string | number>>

/** One timed step of a sampled request. */
export interface Span {
  /** Identifies the span in the format of the W3C header. */
  readonly traceparent: string
  /** Starts a step within this one. Returns null if the request has too many. */
  child(name: string, kind: 'client' | 'internal', attributes?: SpanAttributes): Span | null
  /** `error` is a code, never a message, because messages may name keys. */
  end(error: string | null, attributes?: SpanAttributes): void
}

/** Starts the first span of a request on this node. Both methods return null if the request is not sampled. */
export interface Tracer {
  forClient(name: string, traceparent: string | undefined): Span | null
  forPeer(name: string, traceparent: string, peer: string): Span | null
}

/** The tracing state of one client request, which its coordinators update. */
export interface Trace {
  /** Null unless the request is sampled. */
  readonly span: Span | null
  /** The longest wait of the request so far; null before the first. */
  longestWait: Wait | null
}

interface Wait {
  /** One node, several nodes, or a phrase such as "the queue of n1". The id of this node stands for its disk. */
  readonly cause: string | readonly string[]
  readonly ms: number
}

/**
 * Notes that the request has waited for `cause` during the last `ms`. Call it when a wait ends, whether with an answer or
 * because the request gives up. Waits may overlap, and the trace keeps the longest.
 */
export function noteWait(trace: Trace | undefined, cause: Wait['cause'], ms: number): void {
  if (trace === undefined || cause.length === 0) return
  if (ms >= (trace.longestWait?.ms ?? 0)) trace.longestWait = { cause, ms }
}

/** Names the cause of a wait on the node `selfId`. */
export function describeWait({ cause }: Wait, selfId: string): string {
  const causes = typeof cause === 'string' ? [cause] : cause
  return causes.map((one) => (one === selfId ? `the disk of ${selfId}` : one)).join(', ')
}

/** Shows the time until `done` settles as a wait for the disk, if the request is sampled. Returns `done`. */
export function traceDisk<T>(trace: Trace | undefined, done: Promise<T>): Promise<T> {
  const span = trace?.span?.child('disk wait', 'internal')
  if (span)
    done.then(
      () => span.end(null),
      () => span.end('failed')
    )
  return done
}

/** Version, trace id, parent id and flags. Only a version after 00 may have more fields. */
const traceparentFormat =
  /^(?!ff|00.{54})[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(?:-[^,]{0,200})?$/

/** The span of a caller, as a W3C `traceparent` header names it. */
interface TraceParent {
  readonly traceId: string
  readonly spanId: string
  /** 1 if the caller samples the request, otherwise 0. */
  readonly traceFlags: number
}

/** Parses a `traceparent` header. Returns null if it is absent or invalid. */
export function parseTraceparent(header = ''): TraceParent | null {
  const [, traceId, spanId, flags = ''] = traceparentFormat.exec(header) ?? []
  if (traceId === undefined || spanId === undefined) return null
  return { traceId, spanId, traceFlags: Number.parseInt(flags, 16) & 1 }
}
