import { isIP, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { DescMethod } from '@bufbuild/protobuf'
import {
  CallCredentials,
  ChannelCredentials,
  type ChannelOptions,
  Client,
  connectivityState,
  type experimental,
  type StatusObject,
  status
} from '@grpc/grpc-js'
import { assert } from '../../../core/assert.ts'
import { CallError, messageOf } from '../../../core/errors.ts'
import { messageBytesMax } from '../../../core/limits.ts'
import type {
  CallOptions,
  Channel,
  DialEvents,
  DialStep,
  OutgoingConnection,
  OutgoingStream
} from '../../../core/ports.ts'
import { formatAddress, parseAddress } from '../../config/address.ts'
import { type TlsEndpoint, TlsRefusal } from '../../tls/endpoint.ts'
import {
  encodeMetadata,
  errorOf,
  GrpcStream,
  keepaliveTimeoutMs,
  passThrough,
  pathOf,
  receiveWindowBytes
} from './calls.ts'
import type { NameTable } from './name-table.ts'
import { SocketConnection } from './socket-connection.ts'

interface DialOptions {
  readonly channel: Channel
  readonly events: DialEvents
  readonly names: NameTable
  readonly tls: TlsEndpoint | null
}

/** A gRPC channel whose TCP connection is up. It waits for `release` before it speaks HTTP/2. */
interface Connected {
  readonly client: Client
  readonly socket: Socket
  readonly release: (socket: Socket) => void
}

/** The head start of each IP address of a name over the next one (RFC 8305). */
const attemptDelayMs = 250

const channelOptions: ChannelOptions = {
  'grpc.max_receive_message_length': messageBytesMax.call,
  'grpc-node.flow_control_window': receiveWindowBytes,
  'grpc.enable_retries': 0,
  // Otherwise both channels share a TCP connection, and bulk messages delay small ones.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.client_idle_timeout_ms': 2 ** 31 - 1,
  'grpc.enable_http_proxy': 0,
  'grpc.service_config_disable_resolution': 1,
  // Channelz counts every message for a debugging service that nodes do not offer.
  'grpc.enable_channelz': 0
}

/** gRPC pings the bulk connection while it has a call. The small one has the heartbeats. */
const bulkOptions: ChannelOptions = {
  ...channelOptions,
  'grpc.keepalive_time_ms': 15_000,
  'grpc.keepalive_timeout_ms': keepaliveTimeoutMs
}

const closedStream: OutgoingStream = {
  ended: Promise.resolve(),
  send: () => Promise.resolve(),
  receive: () => Promise.reject(new CallError('lost', 'the connection is closed')),
  finish() {},
  cancel() {}
}

/** One attempt to connect to a peer, and the gRPC channel that ends with that connection. */
export class GrpcClientConnection extends SocketConnection implements OutgoingConnection {
  readonly #options: DialOptions
  #connected: Connected | null = null
  /** Ends each call in progress. */
  readonly #calls = new Set<(error: CallError) => void>()

  constructor(address: string, options: DialOptions) {
    super(address)
    this.#options = options
    this.#connect().catch((thrown) => {
      if (thrown instanceof TlsRefusal && !this.isClosed) options.events.onRefused(thrown.message)
      this.close(messageOf(thrown))
    })
    void this.closed.then((reason) => {
      for (const end of this.#calls) end(new CallError('lost', reason))
    })
  }

  startCalls(): void {
    const socket = this.detach()
    if (socket !== null) this.#connected?.release(socket)
  }

  call(method: DescMethod, request: Uint8Array, options: CallOptions): Promise<Uint8Array> {
    if (this.isClosed) return Promise.reject(new CallError('lost', 'the connection is closed'))
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>()
    const end = (error: CallError) => {
      reject(error)
      call.cancel()
    }
    const call = this.#client.makeUnaryRequest(
      pathOf(method),
      passThrough,
      passThrough,
      request,
      encodeMetadata(options),
      { deadline: Date.now() + options.timeoutMs },
      (error, response) => {
        this.#calls.delete(end)
        if (error === null && response !== undefined) resolve(response)
        else reject(error === null ? new CallError('lost', 'no response') : errorOf(error))
      }
    )
    this.#calls.add(end)
    return promise
  }

  /** On the wire, all streaming methods look alike. */
  open(method: DescMethod, options: CallOptions): OutgoingStream {
    if (this.isClosed) return closedStream
    const call = this.#client.makeBidiStreamRequest(
      pathOf(method),
      passThrough,
      passThrough,
      encodeMetadata(options),
      { deadline: Date.now() + options.timeoutMs }
    )
    const stream = new GrpcStream(call, 'client')
    const end = (error: CallError | null) => {
      if (!this.#calls.delete(end)) return
      stream.end(error)
      call.cancel()
    }
    this.#calls.add(end)
    call.once('status', (result: StatusObject) =>
      end(result.code === status.OK ? null : errorOf(result))
    )
    return {
      ended: stream.ended,
      send: (message) => stream.send(message),
      receive: () => stream.receive(),
      finish: () => void call.end(),
      cancel: () => end(new CallError('lost', 'the call was cancelled'))
    }
  }

  get #client(): Client {
    assert(this.#connected !== null, 'calls begin after the handshake')
    return this.#connected.client
  }

  async #connect(): Promise<void> {
    const { names, tls, events } = this.#options
    // The caller gets this connection before it gets an event.
    await Promise.resolve()
    const { host, port } = parseAddress(this.remote)
    const onProblem = (problem: string) => {
      if (!this.isClosed) events.onStalled('the name server', problem)
    }
    this.#begin('the name server')
    const ips = isIP(host) === 0 ? await names.resolve(host, onProblem) : [host]
    this.#begin('the TCP connection')
    let { socket } = await this.#connectToAny(ips.map((ip) => formatAddress({ host: ip, port })))
    if (tls !== null) {
      this.#begin('TLS')
      const opened = [socket]
      try {
        const secured = tls.dial(socket, host, (one) => opened.push(one))
        socket = await Promise.race([secured, this.closed.then((why) => Promise.reject(why))])
      } catch (thrown) {
        for (const one of opened.reverse()) one.destroy()
        throw thrown
      }
    }
    this.attach(socket)
    this.#begin('the handshake')
  }

  /** Errors: the connection was closed meanwhile. */
  #begin(step: DialStep): void {
    if (this.isClosed) throw new Error('the dial was given up')
    this.#options.events.onStep(step)
  }

  /** Resolves with the first of the addresses that accepts a TCP connection. Errors: none does. */
  async #connectToAny(addresses: readonly string[]): Promise<Connected> {
    const attempts: Promise<Connected>[] = []
    for (const address of addresses) {
      if (this.#connected !== null || this.isClosed) break
      const attempt = this.#connectTo(address)
      attempts.push(attempt)
      await Promise.race([attempt.catch(() => {}), sleep(attemptDelayMs, null, { ref: false })])
    }
    return Promise.any(attempts).catch(({ errors }: AggregateError) => Promise.reject(errors[0]))
  }

  /** Lets a new gRPC channel connect, and takes the socket from it. The channel never gets a second connection. */
  #connectTo(address: string): Promise<Connected> {
    const { promise, resolve, reject } = Promise.withResolvers<Connected>()
    const credentials = new HandshakeCredentials((socket) => {
      socket.on('error', () => {})
      if (this.#connected !== null || this.isClosed) {
        socket.destroy()
        return Promise.reject(new Error('the connection is no longer needed'))
      }
      const released = Promise.withResolvers<Socket>()
      this.#connected = { client, socket, release: released.resolve }
      resolve(this.#connected)
      return released.promise
    })
    const options = this.#options.channel === 'bulk' ? bulkOptions : channelOptions
    const client = new Client(`dns:${address}`, credentials, options)
    void this.closed.then(() => client.close())
    void untilDisconnected(client).then(() => {
      if (this.#connected?.client === client) this.close('the connection was lost')
      reject(new Error(`${address} is unreachable, or has refused the TCP connection`))
      client.close()
    })
    return promise
  }
}

/** Starts to connect a channel. Resolves when that has failed, or when the connection has ended. */
async function untilDisconnected(client: Client): Promise<void> {
  const channel = client.getChannel()
  let state = channel.getConnectivityState(true)
  const { CONNECTING, READY } = connectivityState
  do {
    const known = state
    await new Promise((changed) => channel.watchConnectivityState(known, Infinity, changed))
    state = channel.getConnectivityState(false)
  } while (state === CONNECTING || state === READY)
}

/**
 * Transport credentials that run TLS and the handshake of two nodes on a new socket, before gRPC speaks HTTP/2 on it. These three
 * abstract methods are how grpc-js lets a program add a kind of credentials (docs/decisions/0109-grpc-services.md).
 */
class HandshakeCredentials extends ChannelCredentials {
  readonly #authenticate: (socket: Socket) => Promise<Socket>

  constructor(authenticate: (socket: Socket) => Promise<Socket>) {
    super()
    this.#authenticate = authenticate
  }

  _isSecure(): boolean {
    return false
  }

  _equals(other: ChannelCredentials): boolean {
    return other === this
  }

  _createSecureConnector(): experimental.SecureConnector {
    const callCredentials = CallCredentials.createEmpty()
    return {
      connect: async (socket) => ({ socket: await this.#authenticate(socket), secure: false }),
      waitForReady: () => Promise.resolve(),
      getCallCredentials: () => callCredentials,
      destroy() {}
    }
  }
}
