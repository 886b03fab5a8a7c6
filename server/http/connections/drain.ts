import type { Server, Socket } from 'node:net'
import { setImmediate as nextTick } from 'node:timers/promises'

const shortTickMs = 0.2

/** The connections of clients, as far as this process has accepted them. */
export class OpenConnections {
  readonly #sockets = new Set<Socket>()
  #accepted = 0

  constructor(server: Server) {
    server.on('connection', (socket) => {
      this.#accepted++
      this.#sockets.add(socket)
      socket.once('close', () => this.#sockets.delete(socket))
    })
  }

  get size(): number {
    return this.#sockets.size
  }

  /**
   * Accepts those that the system has taken already. Node.js accepts one of them in each turn of the event loop. Who comes after
   * the system was asked is seen in the next turn only, so the last one has to be short.
   */
  async acceptWaiting(deadlineMs: number): Promise<void> {
    for (let isLast = false; !isLast && performance.now() < deadlineMs; ) {
      const known = this.#accepted
      const sinceMs = performance.now()
      await nextTick()
      isLast = this.#accepted === known && performance.now() < sinceMs + shortTickMs
    }
  }

  /** Hangs up where nothing was asked: Node.js waits for the first request of a connection as for one that has begun. */
  closeUnasked(): void {
    for (const socket of this.#sockets) if (socket.bytesRead === 0) socket.destroy()
  }
}
