import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { SocketWatch } from '../../process/socket-watch.ts'

/**
 * For so long a client may take nothing of its answer while there is no room for others. The system makes room for more only
 * when a third of what it holds has been taken, up to 1.3 MiB: one that reads 50 KiB/s seems to take nothing for 27 s.
 */
const patienceMs = 30_000
const lookMs = 1000

interface Untaken {
  readonly socket: Socket
  readonly watch: SocketWatch
  movedMs: number
}

/** Answers that are held in memory until their clients have taken them. */
export class UntakenAnswers {
  readonly #untaken = new Set<Untaken>()
  #lookedMs = Number.NEGATIVE_INFINITY

  add(response: ServerResponse): void {
    const { socket } = response.req
    const untaken = { socket, watch: new SocketWatch(socket), movedMs: performance.now() }
    this.#untaken.add(untaken)
    response.once('close', () => this.#untaken.delete(untaken))
  }

  /** Hangs up on clients that have long stopped reading. To be called whenever there is no room: how long is seen from that. */
  makeRoom(): void {
    const nowMs = performance.now()
    if (nowMs < this.#lookedMs + lookMs) return
    this.#lookedMs = nowMs
    for (const untaken of this.#untaken) {
      const { socket, watch, movedMs } = untaken
      // Where nothing waits to be sent, the answer is still being put together.
      if (watch.hasMoved() || socket.writableLength === 0) untaken.movedMs = nowMs
      else if (nowMs >= movedMs + patienceMs) socket.destroy()
    }
  }
}
