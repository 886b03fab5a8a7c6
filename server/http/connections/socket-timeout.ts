import type { IncomingMessage } from 'node:http'

/** A connection without traffic for this long is closed. */
export const stalledSocketMs = 120_000

/** Keeps a connection open for a request with a long timeout. Node.js restores the default at the next request. */
export function extendSocketTimeout(request: IncomingMessage, timeoutMs: number): void {
  if (timeoutMs > stalledSocketMs / 4) request.setTimeout(timeoutMs + stalledSocketMs)
}
