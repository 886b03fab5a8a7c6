import { assert } from '../../../core/assert.ts'
import { noBytes } from '../../../core/bytes.ts'
import { mebi } from '../../../core/limits.ts'
import type { Channel, Connection, ConnectionEvents } from '../../../core/ports.ts'
import { Keepalive } from './keepalive.ts'

interface MessageStream {
  write(message: Uint8Array, onWritten: () => void): unknown
}

interface GrpcConnectionOptions {
  readonly keepaliveMs: number
  readonly messageBytesMax: number
  readonly channel: Channel
  readonly remote: string
  /** Ends the stream and frees its resources. Called once. */
  readonly hangUp: (reason: string) => void
  readonly onTrust?: () => void
}

/** `send` signals backpressure while more than this is queued. */
const sendWindowBytes = mebi

/** Each message counts this much more, so that many tiny messages fill the window too. */
const messageOverheadBytes = 256

/**
 * Implements `Connection` on either end of a gRPC stream. Emits at most one `onOpen` and exactly one `onClose`, the
 * latter always asynchronously.
 */
export class GrpcConnection implements Connection {
  readonly channel: Channel
  readonly remote: string
  readonly #options: GrpcConnectionOptions
  readonly #keepalive = new Keepalive()
  events: ConnectionEvents | null = null
  isClosed = false
  /** Null until the connection is open. */
  #stream: MessageStream | null = null
  /** The messages that were sent before the connection opened. */
  readonly #early: Uint8Array[] = []
  #queuedBytes = 0
  #isFull = false
  #wasBackloggedAtBeat = false
  #beatTimer: NodeJS.Timeout | undefined

  constructor(options: GrpcConnectionOptions) {
    this.channel = options.channel
    this.remote = options.remote
    this.#options = options
  }

  send(message: Uint8Array): boolean {
    assert(message.length > 0, 'empty messages are reserved for keepalives')
    if (this.isClosed) return false
    const { messageBytesMax } = this.#options
    if (message.length > messageBytesMax) {
      this.close(`a message of ${message.length} bytes exceeds the limit of ${messageBytesMax}`)
      return false
    }
    this.#queuedBytes += message.length + messageOverheadBytes
    this.#keepalive.sent()
    this.#write(message)
    if (this.#queuedBytes > sendWindowBytes) this.#isFull = true
    return !this.#isFull
  }

  trust(): void {
    this.#keepalive.mayIdle = true
    this.#options.onTrust?.()
  }

  close(reason: string): void {
    if (this.isClosed) return
    this.isClosed = true
    clearInterval(this.#beatTimer)
    this.#options.hangUp(reason)
    queueMicrotask(() => this.events?.onClose(reason))
  }

  opened(stream: MessageStream): void {
    if (this.isClosed) return
    this.#stream = stream
    this.#beatTimer = setInterval(() => this.#beat(), this.#options.keepaliveMs).unref()
    for (const message of this.#early.splice(0)) this.#write(message)
    this.events?.onOpen()
  }

  received(message: Uint8Array): void {
    if (this.isClosed || this.#stream === null) return
    this.#keepalive.heard(message.length > 0)
    if (message.length > 0) this.events?.onMessage(message)
  }

  #write(message: Uint8Array): void {
    const bytes = message.length + messageOverheadBytes
    if (this.#stream === null) this.#early.push(message)
    else this.#stream.write(message, () => this.#written(bytes))
  }

  #written(bytes: number): void {
    this.#queuedBytes -= bytes
    // A backlog moves only when the peer acknowledges data. That must count as a sign of life, because Node.js does not
    // read from an HTTP/2 socket while a write waits.
    if (this.#wasBackloggedAtBeat) this.#keepalive.heard(false)
    // Half of the window must be free, so that the sender refills it in large batches.
    if (this.isClosed || !this.#isFull || this.#queuedBytes > sendWindowBytes / 2) return
    this.#isFull = false
    this.events?.onDrain()
  }

  #beat(): void {
    this.#wasBackloggedAtBeat = this.#queuedBytes > 0
    const action = this.#keepalive.beat()
    if (action === 'close') {
      const silentMs = this.#keepalive.silentBeats * this.#options.keepaliveMs
      this.close(`nothing was heard for ${silentMs} ms`)
    } else if (action === 'send' && this.#queuedBytes === 0) this.#stream?.write(noBytes, () => {})
  }
}
