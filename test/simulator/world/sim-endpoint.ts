import type { Channel, Connection, ConnectionEvents } from '../../../core/ports.ts'
import type { Packet, SimWire } from './sim-wire.ts'
import type { VirtualTime } from './virtual-time.ts'

/** One node process on the network. It receives no events after a crash. */
export interface SimHost {
  readonly name: string
  isAlive: boolean
  /** Events deferred during a pause. */
  readonly deferred: (() => void)[]
}

/** The part of the network that an endpoint uses. */
export interface EndpointNetwork {
  readonly time: VirtualTime
  readonly messageBytesMax: number
  readonly sendWindowBytes: number
  /** Adds an event to the trace. */
  note(what: string, endpoint: SimEndpoint, bytes?: Uint8Array): void
  /** Draws how many of `count` packets in flight arrive after their sender has closed. */
  survivors(count: number): number
  isLost(sender: SimEndpoint): boolean
  isPaused(nodeName: string): boolean
  finished(endpoint: SimEndpoint): void
}

// As in the real transport: a queued message costs memory besides its bytes.
const messageOverheadBytes = 256

/** One end of a simulated connection. */
export class SimEndpoint implements Connection {
  readonly name: string
  readonly host: SimHost
  readonly channel: Channel
  readonly remote: string
  readonly #network: EndpointNetwork
  readonly #outgoing: SimWire
  #state: 'connecting' | 'open' | 'closed' = 'connecting'
  #events: ConnectionEvents | null = null
  #peer: SimEndpoint | null = null
  #inFlightBytes = 0
  #isFull = false

  constructor(
    network: EndpointNetwork,
    outgoing: SimWire,
    about: { name: string; host: SimHost; channel: Channel; remote: string }
  ) {
    this.#network = network
    this.#outgoing = outgoing
    this.name = about.name
    this.host = about.host
    this.channel = about.channel
    this.remote = about.remote
  }

  get isClosed(): boolean {
    return this.#state === 'closed'
  }

  get isConnecting(): boolean {
    return this.#state === 'connecting'
  }

  tell(events: ConnectionEvents): void {
    this.#events = events
  }

  join(peer: SimEndpoint): void {
    this.#peer = peer
    peer.#peer = this
  }

  send(message: Uint8Array): boolean {
    if (this.#state === 'closed' || !this.host.isAlive) return false
    const { messageBytesMax, sendWindowBytes } = this.#network
    if (message.length > messageBytesMax) {
      this.close(
        `a message of ${message.length} bytes; ${messageBytesMax} is the most that is sent`
      )
      return false
    }
    this.#network.note('send', this, message)
    // Copy, because real processes share no memory.
    const bytes = Buffer.from(message)
    this.#inFlightBytes += bytes.length + messageOverheadBytes
    this.#outgoing.send({ kind: 'message', bytes })
    if (this.#inFlightBytes > sendWindowBytes) this.#isFull = true
    return !this.#isFull
  }

  close(reason: string): void {
    if (this.#state === 'closed' || !this.host.isAlive) return
    this.#outgoing.keepFirst(this.#network.survivors(this.#outgoing.length))
    this.#outgoing.send({ kind: 'close', reason: `closed by the other side: ${reason}` })
    this.finish(reason)
  }

  /** Closes without notifying the peer. */
  finish(reason: string): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#network.note(`close ${reason}`, this)
    this.#network.time.schedule(() => {
      this.#tell(() => this.#events?.onClose(reason))
    }, 0)
    this.#network.finished(this)
  }

  /** Handles a host crash: packets in flight may be lost, and the peer gets a reset after the delay. */
  reset(delayMs: number): void {
    this.#outgoing.keepFirst(this.#network.survivors(this.#outgoing.length))
    this.#outgoing.send({ kind: 'close', reason: 'the connection was reset' }, delayMs)
    this.finish('crashed')
  }

  opened(): void {
    if (this.#state !== 'connecting' || !this.host.isAlive) return
    this.#state = 'open'
    this.#network.note('open', this)
    this.#events?.onOpen()
    this.#drain()
  }

  receive(packet: Packet): void {
    if (packet.kind === 'message') this.#peer?.hasArrived(packet.bytes.length)
    if (this.#state === 'closed' || !this.host.isAlive) return
    switch (packet.kind) {
      case 'accepted':
        this.opened()
        break
      case 'refused':
        this.finish('the connection was refused')
        break
      case 'message':
        this.#receiveMessage(packet.bytes)
        break
      case 'room':
        this.#drain()
        break
      case 'close':
        this.finish(packet.reason)
        break
    }
  }

  #receiveMessage(bytes: Uint8Array): void {
    if (this.#network.isLost(this)) {
      this.#network.note('lose', this, bytes)
      return
    }
    this.#network.note('receive', this, bytes)
    this.#events?.onMessage(bytes)
  }

  /** Delivers an event now, or after the host's pause. */
  #tell(what: () => void): void {
    if (!this.host.isAlive) return
    if (this.#network.isPaused(this.host.name)) this.host.deferred.push(() => this.#tell(what))
    else what()
  }

  /** Handles the delivery of a sent message. The window update travels back like any other packet. */
  hasArrived(bytes: number): void {
    const hadRoom = this.#hasRoom()
    this.#inFlightBytes -= bytes + messageOverheadBytes
    if (this.#isFull && !hadRoom && this.#hasRoom()) this.#peer?.sendWindowUpdate()
  }

  sendWindowUpdate(): void {
    this.#outgoing.send({ kind: 'room' })
  }

  #hasRoom(): boolean {
    return this.#inFlightBytes <= this.#network.sendWindowBytes / 2
  }

  #drain(): void {
    if (!this.#isFull || this.#state !== 'open' || !this.#hasRoom()) return
    this.#isFull = false
    this.#network.note('drain', this)
    this.#events?.onDrain()
  }
}
