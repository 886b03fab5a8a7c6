import { assert } from '../../../core/assert.ts'
import { noBytes } from '../../../core/bytes.ts'
import type { Channel, Connection, ConnectionEvents } from '../../../core/ports.ts'
import type { GrpcTransportOptions } from './options.ts'

interface MessageStream {
  write(message: Uint8Array, onWritten: () => void): unknown
}

interface GrpcConnectionOptions extends GrpcTransportOptions {
  readonly channel: Channel
  readonly remote: string
  /** Whether the socket has shown activity of the peer since the last call. */
  readonly isHeard: () => boolean
  /** Ends the stream and frees its resources. Called once. */
  readonly hangUp: (reason: string) => void
  /** Lifts the message size limit for unauthenticated peers. */
  readonly widen?: () => void
}

/** `send` signals backpressure while more than this is queued. */
const sendWindowBytes = 1024 * 1024

// Charged per message, so that many tiny messages fill the window too.
const messageOverheadBytes = 256
/** Several intervals, because the kernel may buffer megabytes before a write shows progress. */
const silentBeatsMax = 4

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
  #heartbeat: NodeJS.Timeout | undefined
  #silentBeats = 0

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
    this.stream.write(message, () => {
      this.#queuedBytes -= bytes
      this.#drain()
    })
    if (this.#queuedBytes > sendWindowBytes) this.#isFull = true
    return !this.#isFull
  }

  trust(): void {
    this.#options.widen?.()
  }

  close(reason: string): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    clearInterval(this.#heartbeat)
    this.#options.hangUp(reason)
    queueMicrotask(() => this.events?.onClose(reason))
  }

  opened(): void {
    if (this.#state !== 'connecting') return
    this.#state = 'open'
    this.#heartbeat = setInterval(() => this.#beat(), this.#options.keepaliveMs).unref()
    this.events?.onOpen()
    this.#drain()
  }

  received(message: Uint8Array): void {
    if (this.#state === 'open' && message.length > 0) this.events?.onMessage(message)
  }

  /**
   * Sends a one-way keepalive and checks for the peer's. The keepalive of gRPC needs a round trip, and so closes a slow
   * connection on which its ping waits behind megabytes of data.
   */
  #beat(): void {
    const { isHeard, keepaliveMs } = this.#options
    this.#silentBeats = isHeard() ? 0 : this.#silentBeats + 1
    if (this.#silentBeats >= silentBeatsMax) {
      this.close(`nothing was heard for ${silentBeatsMax * keepaliveMs} ms`)
    } else if (this.#queuedBytes === 0) this.stream?.write(noBytes, () => {})
  }

  // Waits until half of the window is free, so that the sender refills it in large batches.
  #drain(): void {
    if (!this.#isFull || this.#state !== 'open') return
    if (this.#queuedBytes > sendWindowBytes / 2) return
    this.#isFull = false
    this.events?.onDrain()
  }
}
