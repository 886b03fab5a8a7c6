import { Server, type Socket } from 'node:net'
import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises'
import type { FastifyInstance } from 'fastify'
import type { FairShare } from '../../process/fair-share.ts'

const pollMs = 20
const shortTickMs = 0.2
/** How long the drain waits for further requests. A busy client sends its next one within this time. */
const lastRequestsMs = 200
/** The share of the drain time that may be spent on accepting connections. */
const acceptingShare = 0.2

/** Closes the HTTP server without resetting a connection that has a request in flight. */
export class Drain {
  readonly #app: FastifyInstance
  readonly #memory: FairShare
  readonly #sockets = new Set<Socket>()
  #accepted = 0

  constructor(app: FastifyInstance, memory: FairShare) {
    this.#app = app
    this.#memory = memory
    const track = (socket: Socket) => {
      this.#accepted++
      this.#sockets.add(socket)
      socket.once('close', () => this.#sockets.delete(socket))
    }
    app.server.on('connection', track).on('secureConnection', track)
  }

  async close(drainMs: number): Promise<void> {
    const { server } = this.#app
    const deadlineMs = performance.now() + drainMs
    const timer = setTimeout(() => {
      for (const socket of this.#sockets) socket.destroy()
    }, drainMs)
    try {
      await this.#acceptBacklog(performance.now() + drainMs * acceptingShare)
      // Close only the listener. `http.Server.close` also closes idle connections, and a client whose request is
      // already on the wire would not learn its outcome. From now on, responses carry `Connection: close`.
      Server.prototype.close.call(server)
      const lastRequestMs = Math.min(performance.now() + lastRequestsMs, deadlineMs)
      await waitWhile(() => this.#sockets.size > 0, lastRequestMs)
      // A busy process may not have read those last requests yet.
      await nextTick()
      // Node.js considers a connection idle once the response is complete, even if the client is still reading it.
      await waitWhile(() => this.#memory.used > 0, deadlineMs)
      const closed = this.#app.close()
      // Node.js does not consider a connection idle before its first request.
      for (const socket of this.#sockets) if (socket.bytesRead === 0) socket.destroy()
      await closed
    } finally {
      clearTimeout(timer)
    }
  }

  /**
   * Accepts the connections in the kernel's backlog, which closing the listener would reset. Node.js accepts one per
   * tick and misses any that arrives later in the tick, so the last tick must be short.
   */
  async #acceptBacklog(deadlineMs: number): Promise<void> {
    while (performance.now() < deadlineMs) {
      const before = this.#accepted
      const startMs = performance.now()
      await nextTick()
      if (this.#accepted === before && performance.now() < startMs + shortTickMs) return
    }
  }
}

async function waitWhile(condition: () => boolean, deadlineMs: number): Promise<void> {
  while (condition() && performance.now() < deadlineMs) await sleep(pollMs)
}
