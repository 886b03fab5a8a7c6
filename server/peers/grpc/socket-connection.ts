import type { Socket } from 'node:net'
import { noBytes } from '../../../core/bytes.ts'
import { messageBytesMax } from '../../../core/limits.ts'
import type { Connection } from '../../../core/ports.ts'

const lengthBytes = 4
/** The time that the last responses have to leave a socket before it is destroyed. */
const closeGraceMs = 1000

/** Owns the socket of a connection, and carries the messages of the handshake on it until gRPC takes over. */
export class SocketConnection implements Connection {
  readonly remote: string
  readonly closed: Promise<string>
  readonly #closed = Promise.withResolvers<string>()
  /** Resolves with null if the connection closes before it has a socket. */
  readonly #opened = Promise.withResolvers<Socket | null>()
  #socket: Socket | null = null
  #isClosed = false
  #wake = () => {}

  constructor(remote: string) {
    this.remote = remote
    this.closed = this.#closed.promise
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  async send(message: Uint8Array): Promise<void> {
    const socket = await this.#opened.promise
    if (socket === null || this.#isClosed) return
    const length = Buffer.alloc(lengthBytes)
    length.writeUInt32BE(message.length)
    await new Promise((written) => socket.write(Buffer.concat([length, message]), written))
  }

  /** A length above the limit yields an empty message, which the handshake refuses like any other nonsense. */
  async receive(): Promise<Uint8Array | null> {
    const length = (await this.#read(lengthBytes))?.readUInt32BE()
    if (length === undefined) return null
    return length === 0 || length > messageBytesMax.handshake ? noBytes : this.#read(length)
  }

  close(reason: string): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#opened.resolve(null)
    this.#closed.resolve(reason)
    this.#wake()
    const socket = this.#socket
    if (socket === null || socket.destroyed) return
    // HTTP/2 writes the frames of this tick when it ends.
    setImmediate(() => socket.destroySoon())
    const timer = setTimeout(() => socket.destroy(), closeGraceMs).unref()
    socket.once('close', () => clearTimeout(timer))
  }

  /** Begins the handshake on a socket that is connected, and secured if it needs TLS. */
  protected attach(socket: Socket): void {
    this.#socket = socket
    socket.on('readable', this.#onReadable)
    socket.on('error', (error) => this.close(error.message))
    socket.on('close', () => this.close('the peer has closed the connection'))
    if (this.#isClosed) socket.destroy()
    this.#opened.resolve(socket)
  }

  /** Stops reading, and returns the socket with all bytes that follow the handshake. Null if the connection has closed. */
  protected detach(): Socket | null {
    return this.#isClosed ? null : (this.#socket?.off('readable', this.#onReadable) ?? null)
  }

  readonly #onReadable = () => this.#wake()

  async #read(length: number): Promise<Buffer | null> {
    const socket = await this.#opened.promise
    while (socket !== null && !this.#isClosed) {
      const bytes: Buffer | null = socket.read(length)
      // Only the last bytes of a socket can be fewer than were asked for.
      if (bytes?.length === length) return bytes
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
    return null
  }
}
