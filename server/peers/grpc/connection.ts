import { assert } from '../../../core/assert.ts'
import { noBytes } from '../../../core/bytes.ts'
import type { Channel, Connection, ConnectionEvents } from '../../../core/ports.ts'
import type { GrpcTransportOptions } from './options.ts'

/** What a connection uses of a gRPC stream; both sides' streams have it. */
interface MessageStream {
  write(message: Uint8Array, onWritten: () => void): unknown
}

interface GrpcConnectionOptions extends GrpcTransportOptions {
  readonly channel: Channel
  readonly remote: string
  /** Whether anything has shown since the last call that the other side is there. */
  readonly isHeard: () => boolean
  /** Ends the stream and frees what carries it. Called once. */
  readonly hangUp: (reason: string) => void
  /** Takes messages of any size from now on; absent where it always does. */
  readonly widen?: () => void
}

/** `send` signals backpressure while more than this is queued. */
const sendWindowBytes = 1024 * 1024

// What a queued message costs besides its bytes, roughly: many tiny messages must fill the window too.
const messageOverheadBytes = 256
/**
 * So often in a row nothing has shown that the other side is there, and it counts as gone. A system may have megabytes of what
 * was sent, and ask for more only when a third of that has arrived.
 */
const silentBeatsMax = 4

/**
 * The contract of a `Connection` on top of a gRPC stream, the same for the side that dialed and the one that accepted:
 * what the stream reports goes in through `opened`, `received` and `close`, in any order and any number, and comes out
 * as at most one `onOpen` and exactly one `onClose`, which is never called out of `send`, `close` or `dial`.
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
   * Both sides let each other hear something, and go by that. The keepalive of gRPC waits for an answer instead, and ends a
   * connection that is busy: on a slow line its question stands behind megabytes for longer than it has.
   */
  #beat(): void {
    const { isHeard, keepaliveMs } = this.#options
    this.#silentBeats = isHeard() ? 0 : this.#silentBeats + 1
    if (this.#silentBeats >= silentBeatsMax) {
      this.close(`nothing was heard for ${silentBeatsMax * keepaliveMs} ms`)
    } else if (this.#queuedBytes === 0) this.stream?.write(noBytes, () => {})
  }

  // Waiting until half of the window is free lets the owner refill it in large pieces.
  #drain(): void {
    if (!this.#isFull || this.#state !== 'open') return
    if (this.#queuedBytes > sendWindowBytes / 2) return
    this.#isFull = false
    this.events?.onDrain()
  }
}
