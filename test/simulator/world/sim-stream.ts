import { CallError } from '../../../core/errors.ts'
import type { OutgoingStream } from '../../../core/ports.ts'

/** What one side of a call needs from its connection. */
export interface CallSide {
  /** A larger message fails the call. */
  readonly bytesMax: number
  /** Sends a packet, which calls `arrive` at the other end. `bytes` is its message, if it has one. */
  transmit(arrive: () => void, bytes?: Uint8Array): void
  /** Decides whether a message that has reached this side is delivered, or lost. */
  delivers(bytes: Uint8Array): boolean
  onEnded(): void
}

// As in the real transport: a queued message costs memory besides its bytes.
const messageOverheadBytes = 256

/** Messages that have arrived and wait to be read. */
export class Inbox {
  readonly #messages: Uint8Array[] = []
  /** Undefined while further messages may come, and null after the last. */
  #end: CallError | null | undefined
  #wake = () => {}

  push(message: Uint8Array): void {
    this.#messages.push(message)
    this.#wake()
  }

  end(error: CallError | null): void {
    if (this.#end === undefined) this.#end = error
    this.#wake()
  }

  async next(): Promise<Uint8Array | null> {
    while (this.#messages.length === 0 && this.#end === undefined) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
    const message = this.#messages.shift()
    if (message === undefined && this.#end) throw this.#end
    return message ?? null
  }
}

/** One side of a simulated call. A lost message breaks the call on both sides, as a reset of its HTTP/2 stream would. */
export class SimStream implements OutgoingStream {
  readonly ended: Promise<void>
  readonly #side: CallSide
  readonly #inbox = new Inbox()
  readonly #ended = Promise.withResolvers<void>()
  #other: SimStream = this
  #isOver = false
  #windowBytes = 0
  /** The bytes that this side has sent and the other has not read. */
  #unreadBytes = 0
  #room: PromiseWithResolvers<void> | null = null

  constructor(side: CallSide) {
    this.#side = side
    this.ended = this.#ended.promise
  }

  static pair(client: SimStream, server: SimStream, windowBytes: number): void {
    client.#other = server
    server.#other = client
    client.#windowBytes = windowBytes
    server.#windowBytes = windowBytes
  }

  send(message: Uint8Array): Promise<void> {
    if (this.#isOver) return this.ended
    // Copy, because real processes share no memory.
    const bytes = Buffer.from(message)
    this.#unreadBytes += bytes.length + messageOverheadBytes
    this.#side.transmit(() => this.#other.#arrive(bytes), bytes)
    if (this.#unreadBytes > this.#windowBytes) this.#room ??= Promise.withResolvers()
    return this.#room?.promise ?? Promise.resolve()
  }

  async receive(): Promise<Uint8Array | null> {
    const message = await this.#inbox.next()
    if (message === null) return null
    const sender = this.#other
    const wasFull = sender.#unreadBytes > this.#windowBytes / 2
    sender.#unreadBytes -= message.length + messageOverheadBytes
    // The window update travels back like any other packet.
    if (sender.#room !== null && wasFull && sender.#unreadBytes <= this.#windowBytes / 2)
      this.#side.transmit(() => sender.#makeRoom())
    return message
  }

  finish(): void {
    if (!this.#isOver) this.#side.transmit(() => this.#other.#inbox.end(null))
  }

  cancel(): void {
    this.abort(new CallError('lost', 'the call was cancelled'))
  }

  /** Fails the call on this side at once, and on the other once it hears of that. */
  abort(error: CallError): void {
    if (this.#isOver) return
    this.#side.transmit(() => this.#other.end(new CallError('lost', error.message)))
    this.end(error)
  }

  /** Ends the call from the server's side, with its status. */
  conclude(error: CallError | null): void {
    if (this.#isOver) return
    this.#side.transmit(() => this.#other.end(error))
    this.end(new CallError('lost', 'the call has ended'))
  }

  /** Ends this side only. */
  end(error: CallError | null): void {
    if (this.#isOver) return
    this.#isOver = true
    this.#inbox.end(error)
    this.#makeRoom()
    this.#ended.resolve()
    this.#side.onEnded()
  }

  #arrive(bytes: Uint8Array): void {
    if (this.#isOver) return
    if (bytes.length > this.#side.bytesMax)
      this.abort(new CallError('lost', 'a message is too large'))
    else if (this.#side.delivers(bytes)) this.#inbox.push(bytes)
    else this.abort(new CallError('lost', 'the stream was reset'))
  }

  #makeRoom(): void {
    this.#room?.resolve()
    this.#room = null
  }
}
