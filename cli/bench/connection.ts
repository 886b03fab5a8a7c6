import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import type { TlsOptions } from '../../client/index.ts'
import { messageOf } from '../../core/errors.ts'
import { ResponseReader } from './response-reader.ts'

/**
 * A keep-alive HTTP connection with at most one outstanding request.
 *
 * It uses a plain socket because the generator shares the cores with the nodes, and HTTP libraries need two to four
 * times the CPU time per request.
 */
export class Connection {
  /** Resolves when the attempt to connect has succeeded or failed. */
  readonly ready: Promise<void>
  readonly #socket: Socket
  readonly #reader = new ResponseReader()
  readonly #buffer = Buffer.allocUnsafe(16 * 1024)
  #pending: PromiseWithResolvers<ResponseReader> | null = null

  /** `timeoutMs` limits how long the server may stay silent while connecting or responding. */
  constructor(url: URL, timeoutMs: number, tls: TlsOptions = {}) {
    const isSecure = url.protocol === 'https:'
    const options = {
      host: url.hostname.replace(/^\[|\]$/g, ''),
      port: Number(url.port || (isSecure ? 443 : 80)),
      timeout: timeoutMs,
      onread: { buffer: this.#buffer, callback: (length: number) => this.#receive(length) }
    }
    const socket: Socket = isSecure ? connectTls({ ...options, ...tls }) : connect(options)
    socket.setNoDelay()
    const connected = isSecure ? 'secureConnect' : 'connect'
    let isConnected = false
    socket.once(connected, () => {
      isConnected = true
    })
    socket.on('error', () => this.close()).on('close', () => this.close())
    socket.on('timeout', () => {
      if (!isConnected || this.#pending !== null) this.close('timeout')
    })
    this.#socket = socket
    this.ready = new Promise((resolve) => socket.once(connected, resolve).once('close', resolve))
  }

  get isOpen(): boolean {
    return this.#socket.writable
  }

  /** Sends a request. The response is valid until the next call. Rejects with `closed`, `timeout` or `malformed: …`. */
  send(request: Buffer): Promise<ResponseReader> {
    if (!this.isOpen) return Promise.reject(new Error('closed'))
    this.#reader.reset()
    this.#pending = Promise.withResolvers()
    this.#socket.write(request)
    return this.#pending.promise
  }

  close(reason = 'closed'): void {
    this.#pending?.reject(new Error(reason))
    this.#socket.destroy()
  }

  #receive(length: number): true {
    try {
      if (!this.#reader.receive(this.#buffer, length)) return true
      this.#pending?.resolve(this.#reader)
      this.#pending = null
      if (!this.#reader.keepAlive) this.close()
    } catch (error) {
      this.close(`malformed: ${messageOf(error)}`)
    }
    return true
  }
}
