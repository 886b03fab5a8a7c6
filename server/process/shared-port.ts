import { once } from 'node:events'
import { createServer, type Server, type ServerOpts, type Socket } from 'node:net'
import { setImmediate as nextTick } from 'node:timers/promises'
import { parseAddress } from '../config/address.ts'

const shortTickMs = 0.2
const acceptingMsMax = 500

/**
 * A port on which all processes of a host listen. The kernel spreads new connections over the processes that have it
 * open. A process can close it and keep the connections that it has.
 */
export class SharedPort {
  readonly address: string
  readonly #listener: Server
  #accepted = 0

  constructor(address: string, options: ServerOpts, accept: (socket: Socket) => void) {
    this.address = address
    this.#listener = createServer(options, (socket) => {
      this.#accepted++
      accept(socket)
    })
    // `open` reports a failure to listen. A failure to accept one connection must not end the process.
    this.#listener.on('error', () => {})
  }

  get isOpen(): boolean {
    return this.#listener.listening
  }

  /** Errors: those of `listen`. */
  async open(): Promise<void> {
    if (this.isOpen) return
    const options = { ...parseAddress(this.address), backlog: 4096, reusePort: true }
    await once(this.#listener.listen(options), 'listening')
  }

  async close(): Promise<void> {
    if (!this.isOpen) return
    await acceptBacklog(() => this.#accepted, performance.now() + acceptingMsMax)
    this.#listener.close()
  }
}

/**
 * Accepts the connections in the kernel's backlog, which closing the listener would reset. Node.js accepts one per
 * tick and misses any that arrives later in the tick, so the last tick must be short.
 */
export async function acceptBacklog(accepted: () => number, deadlineMs: number): Promise<void> {
  while (performance.now() < deadlineMs) {
    const before = accepted()
    const startMs = performance.now()
    await nextTick()
    if (accepted() === before && performance.now() < startMs + shortTickMs) return
  }
}
