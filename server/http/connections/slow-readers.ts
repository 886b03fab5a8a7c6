import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { SocketWatch } from '../../process/socket-watch.ts'

/**
 * The kernel accepts more data only after a third of its buffer, up to 1.3 MiB, has been read. A client that reads
 * 50 KiB/s therefore appears stalled for 27 s.
 */
const stallTimeoutMs = 30_000
const checkIntervalMs = 1000

/** Finds clients that occupy memory by not reading their responses. */
export class SlowReaders {
  readonly #readers = new Set<{ socket: Socket; watch: SocketWatch; progressMs: number }>()
  #checkedMs = Number.NEGATIVE_INFINITY

  watch(response: ServerResponse): void {
    const { socket } = response.req
    const reader = { socket, watch: new SocketWatch(socket), progressMs: performance.now() }
    this.#readers.add(reader)
    response.once('close', () => this.#readers.delete(reader))
  }

  /** Call this whenever memory is short: progress is measured between the calls. */
  disconnectStalled(): void {
    const nowMs = performance.now()
    if (nowMs < this.#checkedMs + checkIntervalMs) return
    this.#checkedMs = nowMs
    for (const reader of this.#readers) {
      const { socket, watch, progressMs } = reader
      // An empty write buffer means that the response is still being built.
      if (watch.hasMoved() || socket.writableLength === 0) reader.progressMs = nowMs
      else if (nowMs >= progressMs + stallTimeoutMs) socket.destroy()
    }
  }
}
