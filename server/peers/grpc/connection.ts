import { assert } from '../../../core/assert.ts'
import { noBytes } from '../../../core/bytes.ts'
import type { Channel, Connection, ConnectionEvents } from '../../../core/ports.ts'
import { Keepalive, onEveryBeat } from './keepalive.ts'

interface MessageStream {
  write(message: Uint8Array, onWritten: () => void): unknown
}

interface GrpcConnectionOptions {
  readonly keepaliveMs: number
  readonly messageBytesMax: number
  readonly channel: Channel
  readonly remote: string
  /** Whether the socket has shown activity of the peer since the last call. */
  readonly isHeard: () => boolean
  /** Ends the stream and frees its resources. Called once. */
  readonly hangUp: (reason: string) => void
  /** Lifts the limits for unauthenticated peers. */
  readonly onTrust: () => void
}

/** `send` signals backpressure while more than this is queued. */
const sendWindowBytes = 1024 * 1024

// Charged per message, so that many tiny messages fill the window too.
const messageOverheadBytes = 256

/**
 * Implements `Connection` on either end of a gRPC stream. Emits at most one `onOpen` and exactly one `onClose`, the
 * latter always asynchronously.
 */
export class GrpcConnection implements Connection {
  readonly channel: Channel
  readonly remote: string
  readonly #options: GrpcConnectionOptions
  #state: 'connecting' | 'open' | 'closed' = 'connecting'
  stream: MessageStream | null = null
  events: ConnectionEvents | null = null
  #queuedBytes = 0
  #isFull = false
  readonly #keepalive = new Keepalive()
  #stopBeats = () => {}

  constructor(options: GrpcConnectionOptions) {
    this.channel = options.channel
    this.remote = options.remote
    this.#options = options
  }

  get isClosed(): boolean {
    return this.#state === 'closed'
  }

  send(message: Uint8Array): boolean {
    assert(message.length > 0, 'empty messages are reserved for keepalives')
    if (this.#state === 'closed' || this.stream === null) return false
    const { messageBytesMax } = this.#options
    if (message.length > messageBytesMax) {
      this.close(`a message of ${message.length} bytes exceeds the limit of ${messageBytesMax}`)
      return false
    }
    const bytes = message.length + messageOverheadBytes
    this.#queuedBytes += bytes
    this.#keepalive.sent()
    this.stream.write(message, () => {
      this.#queuedBytes -= bytes
      this.#drain()
    })
    if (this.#queuedBytes > sendWindowBytes) this.#isFull = true
    return !this.#isFull
  }

  trust(): void {
    this.#options.onTrust()
  }

  allowIdle(): void {
    this.#keepalive.mayIdle = true
  }

  close(reason: string): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#stopBeats()
    this.#options.hangUp(reason)
    queueMicrotask(() => this.events?.onClose(reason))
  }

  opened(): void {
    if (this.#state !== 'connecting') return
    this.#state = 'open'
    this.#stopBeats = onEveryBeat(this.#options.keepaliveMs, () => this.#beat())
    this.events?.onOpen()
    this.#drain()
  }

  received(message: Uint8Array): void {
    this.#keepalive.received(message.length > 0)
    if (this.#state === 'open' && message.length > 0) this.events?.onMessage(message)
  }

  #beat(): void {
    const { isHeard, keepaliveMs } = this.#options
    const action = this.#keepalive.beat(isHeard())
    if (action === 'close') {
      this.close(`nothing was heard for ${this.#keepalive.silentBeats * keepaliveMs} ms`)
    } else if (action === 'send' && this.#queuedBytes === 0) this.stream?.write(noBytes, () => {})
  }

  // Waits until half of the window is free, so that the sender refills it in large batches.
  #drain(): void {
    if (!this.#isFull || this.#state !== 'open') return
    if (this.#queuedBytes > sendWindowBytes / 2) return
    this.#isFull = false
    this.events?.onDrain()
  }
}
