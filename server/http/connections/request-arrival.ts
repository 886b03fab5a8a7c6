import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'

/** How long a client may take to send the headers of a request, and to send all of it. */
export interface ArrivalLimits {
  readonly headersMs: number
  readonly requestMs: number
}

/**
 * Follows how far the next request of a connection has arrived. `node:http` does this only for a server that listens
 * itself, and `HttpListener` passes connections to one that does not.
 *
 * A request begins with the first byte after the previous one was seen to be complete. If a client pipelines a part of
 * its headers and then stays silent, the connection thus counts as idle, and the keep-alive timeout closes it.
 */
export class RequestArrival {
  readonly #socket: Pick<Socket, 'bytesRead'>
  readonly #openedMs: number
  /** The request whose headers have arrived, until its body is seen to be complete. */
  #incomplete: Pick<IncomingMessage, 'complete'> | null = null
  /** The bytes that the socket had read when the last request was seen to be complete. */
  #completeBytes = 0
  /** When `isOverdue` first saw the request that is arriving. A request that arrives quickly never reads the clock. */
  #arrivingSinceMs: number | null = null

  constructor(socket: Pick<Socket, 'bytesRead'>, nowMs: number) {
    this.#socket = socket
    this.#openedMs = nowMs
  }

  /** Records that the headers of a request have arrived. */
  noteHeaders(request: Pick<IncomingMessage, 'complete'>): void {
    this.noteIfComplete()
    this.#incomplete = request
  }

  /** Records the end of the current request if all of it has arrived. */
  noteIfComplete(): void {
    if (this.#incomplete?.complete !== true) return
    this.#incomplete = null
    this.#completeBytes = this.#socket.bytesRead
    this.#arrivingSinceMs = null
  }

  /** Whether a part of a request has arrived, and the rest has not. */
  isArriving(): boolean {
    this.noteIfComplete()
    return this.#incomplete !== null || this.#socket.bytesRead > this.#completeBytes
  }

  /** Whether the client has exceeded a limit. The time of a request counts from the first call that sees it, so call this regularly. */
  isOverdue(nowMs: number, { headersMs, requestMs }: ArrivalLimits): boolean {
    if (this.#socket.bytesRead === 0) return nowMs - this.#openedMs >= headersMs
    if (!this.isArriving()) return false
    this.#arrivingSinceMs ??= nowMs
    return nowMs - this.#arrivingSinceMs >= (this.#incomplete === null ? headersMs : requestMs)
  }
}
