/** The interfaces for tracing a request through the cluster (docs/decisions/0087-tracing.md). */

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
  /** The node whose answer came last before the result, or the nodes whose answers are missing. */
  waitedFor: string | readonly string[]
}

export function noteWait(trace: Trace | undefined, nodes: Trace['waitedFor']): void {
  if (trace !== undefined) trace.waitedFor = nodes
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
