import { constants, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { isIP, type Socket } from 'node:net'
import { connect, createServer, type Server, type TLSSocket } from 'node:tls'
import { codeOf } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import { RateMeter } from '../../core/rate-meter.ts'
import type { TlsListener } from '../config/tls-settings.ts'
import { describeShown } from './certificate-path.ts'
import type { CredentialFiles } from './credential-files.ts'
import { type Credentials, shortReasonOf } from './credentials.ts'
import { takeBuffered } from './take-buffered.ts'

export interface TlsEndpointOptions {
  readonly listener: TlsListener
  readonly files: CredentialFiles
  readonly allowPlain: boolean
  /** Whether clients are asked for a certificate. A peer must show one; the caller decides what another client without one may do. */
  readonly verifiesClients: boolean
  readonly log: Log
}

/** How a listener for clients treats a connection before it is ready. */
interface AcceptOptions {
  /** Is sent to a connection without TLS before it is refused. Other refused connections are closed without a reply. */
  readonly plainReply?: string
  /** Calls `begin` when the handshake may begin. That returns false if the connection has ended. */
  readonly takeTurn?: (begin: () => boolean) => void
}

/** A dialed node was reached, but TLS failed because one side is misconfigured. */
export class TlsRefusal extends Error {}

const handshakeTimeoutMs = 10_000
/** A handshake that the pacer would delay for longer is refused. */
const pacedMsMax = 3000
/** At most one refused connection is logged in this time. */
const quietMs = 60_000
/** The first byte of a TLS connection. Neither HTTP/1 nor HTTP/2 starts with it. */
const handshakeRecord = 0x16
/** The errors of a TLS client that is answered in another protocol. */
const notTls = new Set(['ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_PACKET_LENGTH_TOO_LONG'])

/** Turns TCP sockets into TLS sockets with the credentials in force. A reload leaves open connections alone. */
export class TlsEndpoint {
  readonly options: TlsEndpointOptions
  /** Incoming connections since the start. */
  readonly counts = { tls: 0, plain: 0, refused: 0 }
  /** Incoming connections without TLS that are open now. */
  openPlain = 0
  readonly #pacer = new HandshakePacer()
  /**
   * The handshakes in progress, by remote address and port. That is the only documented link from a TLS socket to its
   * TCP socket.
   */
  readonly #handshaking = new Map<string, (secure: TLSSocket) => void>()
  #server: { readonly credentials: Credentials; readonly tls: Server } | null = null
  #quietUntilMs = 0

  constructor(options: TlsEndpointOptions) {
    this.options = options
  }

  /** Accepts a connection, and calls `serve` once it is ready. The first byte tells whether it uses TLS. */
  accept(
    socket: Socket,
    serve: (ready: Socket) => void,
    { plainReply, takeTurn = queueMicrotask }: AcceptOptions = {}
  ): void {
    const timer = setTimeout(() => socket.destroy(), handshakeTimeoutMs).unref()
    socket.on('error', () => {}).once('close', () => clearTimeout(timer))
    const ready = (outcome: 'tls' | 'plain', readySocket: Socket) => {
      clearTimeout(timer)
      this.counts[outcome]++
      serve(readySocket)
    }
    socket.once('readable', () => {
      const first: Buffer | null = socket.read(1)
      if (first === null) {
        socket.destroy()
        return
      }
      socket.unshift(first)
      if (first[0] === handshakeRecord) {
        // A stream shows its end only when all its bytes have been read.
        const hello = takeBuffered(socket)
        takeTurn(() => {
          if (socket.readableEnded) socket.destroy()
          if (socket.destroyed) return false
          socket.unshift(hello)
          this.#pace(socket, (secure) => ready('tls', secure))
          return true
        })
      } else if (
        this.options.listener === 'peer' &&
        this.options.allowPlain &&
        hasEarlyFrames(socket)
      ) {
        this.#noteRefusal(
          socket.remoteAddress,
          'the connection does not wait for the settings of HTTP/2'
        )
        socket.destroy()
      } else if (this.options.allowPlain) {
        this.openPlain++
        socket.once('close', () => this.openPlain--)
        ready('plain', socket)
      } else {
        this.#noteRefusal(socket.remoteAddress, 'the connection does not use TLS')
        socket.resume()
        if (plainReply !== undefined) socket.write(plainReply)
        socket.end()
      }
    })
  }

  /**
   * Secures a connection to a peer and checks that its certificate names `host`. With `allowPlain`, it resolves with null
   * if the peer does not speak TLS. A refused certificate never causes that fallback. `onSocket` gets the new
   * socket, so that the caller can destroy it.
   *
   * Errors: TlsRefusal, or the error of the socket.
   */
  async dial(
    socket: Socket,
    host: string,
    onSocket: (opened: Socket) => void
  ): Promise<Socket | null> {
    const secureContext = this.options.files.current.context
    // Server Name Indication must not name an IP address, and Node.js omits it for the empty string.
    const servername = isIP(host) === 0 ? host : ''
    const secure = connect({
      secureContext,
      host,
      servername,
      rejectUnauthorized: true,
      socket,
      ALPNProtocols: ['h2']
    })
    onSocket(secure)
    // Node.js destroys the socket, and the certificate with it, before it reports a refusal.
    let shown: Buffer | undefined
    secure.prependOnceListener('secure', () => {
      shown = secure.getPeerCertificate().raw
    })
    try {
      return await untilEvent(secure, 'secureConnect')
    } catch (thrown) {
      if (secure.authorizationError) {
        const name = shown === undefined ? 'none' : describeShown(new X509Certificate(shown))
        const advice = `renew it for the host ${host}, or put its valid CA into the CA file of this node`
        throw new TlsRefusal(
          `the peer's certificate is refused (${shortReasonOf(thrown)}): it has shown ${name}; ${advice}`
        )
      }
      if (!notTls.has(codeOf(thrown))) throw thrown
    }
    if (!this.options.allowPlain) {
      const advice = 'give it a certificate, or set tls.allowPlain here until it has one'
      throw new TlsRefusal(`the peer does not speak TLS: ${advice}`)
    }
    return null
  }

  /**
   * Delays the handshakes of an address that starts too many. Only peers are paced, because many clients may share the
   * address of a proxy.
   */
  #pace(socket: Socket, onSecure: (secure: TLSSocket) => void): void {
    if (this.options.listener !== 'peer') return this.#shakeHands(socket, onSecure)
    const address = socket.remoteAddress ?? 'unknown'
    const waitMs = this.#pacer.reserve(address, performance.now(), pacedMsMax)
    if (waitMs === null) {
      this.#noteRefusal(address, 'too many handshakes from this address')
      socket.destroy()
    } else if (waitMs === 0) {
      this.#shakeHands(socket, onSecure)
    } else {
      setTimeout(() => this.#shakeHands(socket, onSecure), waitMs)
    }
  }

  #shakeHands(socket: Socket, onSecure: (secure: TLSSocket) => void): void {
    if (socket.destroyed) return
    const key = keyOf(socket)
    this.#handshaking.set(key, onSecure)
    socket.once('close', () => {
      if (this.#handshaking.get(key) === onSecure) this.#handshaking.delete(key)
    })
    this.#currentServer().emit('connection', socket)
  }

  /**
   * Returns the TLS server for the credentials in force. New credentials get a new server, so that sessions of the old
   * one cannot be resumed.
   */
  #currentServer(): Server {
    const { files, verifiesClients, listener } = this.options
    if (this.#server?.credentials === files.current) return this.#server.tls
    const tls = createServer({
      ...files.current.options,
      secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
      requestCert: verifiesClients,
      rejectUnauthorized: listener === 'peer',
      ALPNProtocols: [listener === 'peer' ? 'h2' : 'http/1.1']
    })
    tls.on('secureConnection', (secure) => {
      const onSecure = this.#handshaking.get(keyOf(secure))
      if (onSecure === undefined) secure.destroy()
      else onSecure(secure)
    })
    tls.on('tlsClientError', (error, secure) => {
      // A node that no longer needs a link hangs up, even in the handshake.
      const hasHungUp = codeOf(error) === 'ECONNRESET' && !secure.authorizationError
      const reason = String(secure.authorizationError ?? shortReasonOf(error))
      if (!hasHungUp) this.#noteRefusal(secure.remoteAddress, reason)
      secure.destroy()
    })
    this.#server = { credentials: files.current, tls }
    return tls
  }

  /** Counts a refused connection, and logs it unless another was logged recently. */
  #noteRefusal(remote: string | undefined, reason: string): void {
    const { listener, log } = this.options
    const total = ++this.counts.refused
    const nowMs = performance.now()
    if (nowMs < this.#quietUntilMs) return
    this.#quietUntilMs = nowMs + quietMs
    log.warn({ listener, remote, reason, total }, 'TLS connection refused')
  }
}

/**
 * Whether a socket has read more than the preface of HTTP/2 and one frame, which is all that a peer sends before it has an answer.
 * HTTP/2 parses such bytes in one go, and grpc-js throws if it then finds a call that has been reset already.
 */
function hasEarlyFrames(socket: Socket): boolean {
  const [prefaceBytes, frameHeaderBytes] = [24, 9]
  const early: Buffer = socket.read(socket.readableLength)
  socket.unshift(early)
  const rest = early.length - prefaceBytes - frameHeaderBytes
  return rest > 0 && rest > early.readUIntBE(prefaceBytes, 3)
}

function keyOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`
}

/** Waits for an event of a socket. Rejects on an error, and if the socket is destroyed without one. */
export async function untilEvent(socket: Socket, event: string): Promise<Socket> {
  const closed = new AbortController()
  socket.on('error', () => {}).once('close', () => closed.abort())
  await once(socket, event, { signal: closed.signal })
  return socket
}

const handshakesPerSecond = 20
const handshakeBurst = 50
const pacedAddressesMax = 4096

/**
 * Spaces out the handshakes of each address, because a handshake costs this node far more than it costs an attacker.
 */
export class HandshakePacer {
  readonly #meters = new Map<string, RateMeter>()

  /** Returns how long the handshake must wait, or null if that is longer than `waitMsMax`. */
  reserve(address: string, nowMs: number, waitMsMax: number): number | null {
    const meter = this.#meters.get(address) ?? new RateMeter(handshakesPerSecond, handshakeBurst)
    if (meter.waitMsFor(1, nowMs) > waitMsMax) return null
    if (this.#meters.size >= pacedAddressesMax) this.#meters.clear()
    this.#meters.set(address, meter)
    return meter.take(1, nowMs)
  }
}
