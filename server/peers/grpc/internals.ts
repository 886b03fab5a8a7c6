// The four things that grpc-js 1.14 has no public interface for. Check them after an upgrade.

import type { Http2Session } from 'node:http2'
import type { Socket } from 'node:net'
import { CallCredentials, ChannelCredentials } from '@grpc/grpc-js'
import { SocketWatch } from '../../process/socket-watch.ts'
import { receiveWindowBytes } from './options.ts'

interface PrivateCall {
  incomingEncoding?: string
  readonly decoder?: { maxReadMessageLength: number }
  readonly stream?: { readonly session?: Http2Session }
}

/** Widens the receive window of an accepted stream. `flow_control_window` affects only clients. */
export function widenReceiveWindow(stream: object): void {
  const call: PrivateCall | undefined = Reflect.get(stream, 'call')
  const session = call?.stream?.session
  if (session === undefined || session.destroyed) return
  session.settings({ initialWindowSize: receiveWindowBytes })
  session.setLocalWindowSize(receiveWindowBytes)
}

/**
 * Limits the message size of one accepted stream; the public limit covers the whole server. Also
 * turns decompression off: no node compresses, and 260 KB can inflate to 256 MiB.
 */
export function limitMessages(stream: object, bytesMax: number): void {
  const call: PrivateCall | undefined = Reflect.get(stream, 'call')
  if (call?.decoder === undefined) return
  call.incomingEncoding = 'identity'
  call.decoder.maxReadMessageLength = bytesMax
}

/** A dialed stream is a chain of calls. The last one decodes the messages. */
interface CallChain extends PrivateCall {
  readonly call?: CallChain
  readonly nextCall?: CallChain
  readonly child?: CallChain | null
  readonly underlyingCalls?: readonly CallChain[]
}

/** Raises the message size limit of one dialed stream, which is open. */
export function widenDialedMessages(stream: object | null, bytesMax: number): void {
  let link: CallChain | null | undefined = stream
  while (link && link.decoder === undefined) {
    link = link.call ?? link.nextCall ?? link.child ?? link.underlyingCalls?.[0]
  }
  if (link?.decoder !== undefined) link.decoder.maxReadMessageLength = bytesMax
}

/** Resolves with the socket for HTTP/2. Passes each socket to `capture` as soon as it exists. */
type Secure = (socket: Socket, capture: (opened: Socket) => void) => Promise<Socket>

/**
 * Credentials that capture the sockets of one channel, and leave TLS to `secure`. Closing a channel
 * leaks a socket on which HTTP/2 has not started, so a silent peer would cost one socket per attempt.
 */
export class DialCredentials extends ChannelCredentials {
  readonly #sockets = new Map<Socket, SocketWatch>()
  readonly #secure: Secure
  #isHungUp = false

  constructor(secure: Secure) {
    super()
    this.#secure = secure
  }

  isHeard(): boolean {
    return [...this.#sockets.values()].some((watch) => watch.hasMoved())
  }

  hangUp(): void {
    this.#isHungUp = true
    for (const socket of this.#sockets.keys()) socket.destroy()
  }

  override _isSecure(): boolean {
    return false
  }

  override _equals(other: ChannelCredentials): boolean {
    return other === this
  }

  override _createSecureConnector() {
    return {
      connect: async (tcp: Socket) => {
        const socket = await this.#secure(tcp, (opened) => this.#capture(opened))
        return { socket, secure: false }
      },
      waitForReady: async () => {},
      getCallCredentials: () => CallCredentials.createEmpty(),
      destroy: () => {}
    }
  }

  #capture(socket: Socket): void {
    this.#sockets.set(socket, new SocketWatch(socket))
    socket.once('close', () => this.#sockets.delete(socket))
    if (this.#isHungUp) socket.destroy()
  }
}
