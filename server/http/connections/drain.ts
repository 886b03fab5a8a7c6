import { Server, type Socket } from 'node:net'
import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises'
import type { FastifyInstance } from 'fastify'
import type { FairShare } from '../../process/fair-share.ts'
import { acceptBacklog } from '../../process/shared-port.ts'

const pollMs = 20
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
      await acceptBacklog(() => this.#accepted, performance.now() + drainMs * acceptingShare)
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
      // The server does not wait for the connections that a shared port has handed to it.
      await waitWhile(() => this.#sockets.size > 0, deadlineMs)
    } finally {
      clearTimeout(timer)
    }
  }
}

async function waitWhile(condition: () => boolean, deadlineMs: number): Promise<void> {
  while (condition() && performance.now() < deadlineMs) await sleep(pollMs)
}
