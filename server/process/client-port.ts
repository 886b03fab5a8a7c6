import { once } from 'node:events'
import { createServer, type Server, type ServerOpts, type Socket } from 'node:net'
import { parseAddress } from '../config/address.ts'
import { listenOn } from './listen.ts'
import { claimPort } from './port-claim.ts'

/**
 * Node.js accepts one connection for each listener in a tick, and the ticks of a busy node are long. So a port has this many
 * listeners, over which Linux spreads the connections.
 */
export const acceptsPerTick = process.platform === 'linux' ? 32 : 1
/**
 * How many connections may wait in the kernel, where no limit or metric sees them. A burst must fit in, because the kernel
 * resets some of its surplus.
 */
const backlog = 2048 / acceptsPerTick
/** How long a closing port may spend on accepting those connections. */
const acceptingMsMax = 1000
/** How long a stopping node then waits for further requests. A new or busy client sends its next one within this time. */
export const lastRequestsMs = 200

interface PortOptions {
  readonly address: string
  readonly socketOptions: ServerOpts
  /** See `TickQueue`. */
  readonly queue: { noteAccept(): void; acceptBacklog(timeoutMs: number): Promise<void> }
  readonly accept: (socket: Socket) => void
  /** A failure to accept one connection must not end the process. */
  readonly onError: (error: Error) => void
}

/** A port on which clients connect. A process can close it and keep the connections that it has. */
export class ClientPort {
  readonly address: string
  readonly #options: PortOptions
  #listeners: Server[] = []

  constructor(options: PortOptions) {
    this.address = options.address
    this.#options = options
  }

  get isOpen(): boolean {
    return this.#listeners.length > 0
  }

  /**
   * Opens the port for this process alone, and resolves with its address, which has the actual port. `clients` names them
   * in an error. Errors: those of `listenOn` and `claimPort`.
   */
  async openAlone(clients: string): Promise<string> {
    // The first listener shares the port with no other, so it finds out whether the port is free.
    const first = this.#createListener()
    const bound = await listenOn(first, this.address, clients, backlog)
    if (acceptsPerTick === 1) {
      this.#listeners = [first]
      return bound
    }
    // It must serve no client. One that saw the node ready would lose its next connection when the listeners are exchanged.
    first.close()
    const claim = await claimPort(bound)
    await this.#listenTogether(bound).catch((thrown: unknown) => {
      claim.close()
      throw thrown
    })
    this.#listeners.push(claim)
    return bound
  }

  /** Opens the port beside the other processes of the host, whose supervisor has claimed it. Errors: those of `listen`. */
  async open(): Promise<void> {
    if (!this.isOpen) await this.#listenTogether(this.address)
  }

  /** Accepts the waiting connections, for at most `timeoutMs`, and closes the port. */
  async close(timeoutMs = acceptingMsMax): Promise<void> {
    if (!this.isOpen) return
    await this.#options.queue.acceptBacklog(Math.min(timeoutMs, acceptingMsMax))
    for (const listener of this.#listeners.splice(0)) listener.close()
  }

  async #listenTogether(address: string): Promise<void> {
    const options = { ...parseAddress(address), backlog, reusePort: true }
    const listeners = Array.from({ length: acceptsPerTick }, () => this.#createListener())
    try {
      await Promise.all(listeners.map((listener) => once(listener.listen(options), 'listening')))
      this.#listeners = listeners
    } catch (thrown) {
      for (const listener of listeners) listener.close()
      throw thrown
    }
  }

  #createListener(): Server {
    const { socketOptions, queue, accept, onError } = this.#options
    const listener = createServer(socketOptions, (socket) => {
      queue.noteAccept()
      accept(socket)
    })
    return listener.on('error', (error) => listener.listening && onError(error))
  }
}
