import type { Http2Session } from 'node:http2'
import { isIP, type Socket } from 'node:net'
import { checkServerIdentity } from 'node:tls'
import type { DescMethod } from '@bufbuild/protobuf'
import {
  type ChannelOptions,
  Client,
  connectivityState,
  credentials,
  Metadata,
  type StatusObject,
  status
} from '@grpc/grpc-js'
import type { LRUCache } from 'lru-cache'
import { assert } from '../../../core/assert.ts'
import { asBuffer } from '../../../core/bytes.ts'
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
import { unknownProtocol } from '../handshake.ts'
import {
  bindingOf,
  ClosableConnection,
  encodeMetadata,
  errorOf,
  GrpcStream,
  handshakeKey,
  handshakeMethod,
  passThrough,
  pathOf,
  receiveWindowBytes
} from './calls.ts'
import { findSession } from './client-session.ts'
import { examinePeer, type Route } from './examine-peer.ts'
import type { NameTable } from './name-table.ts'

interface DialOptions {
  readonly channel: Channel
  readonly events: DialEvents
  readonly names: NameTable
  readonly tls: TlsEndpoint | null
  /** The links whose latest dial has not connected, by channel and address. All dials share it. */
  readonly failing: LRUCache<string, true>
}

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

const connectionLost = 'the connection was lost'
/**
 * Each call takes a stream id, and HTTP/2 has none above 2^31. Without ids every call fails, although the connection stays open.
 * The margin is for the calls that gRPC has yet to begin.
 */
const streamIdMax = 2 ** 31 - 2 ** 20

const closedStream: OutgoingStream = {
  ended: Promise.resolve(),
  send: () => Promise.resolve(),
  receive: () => Promise.reject(new CallError('lost', 'the connection is closed')),
  finish() {},
  cancel() {}
}

/** One attempt to connect to a peer, and the gRPC channel that ends with that connection. */
export class GrpcClientConnection extends ClosableConnection implements OutgoingConnection {
  readonly #options: DialOptions
  /** Resolves when the dial has connected or failed. */
  readonly #dialed: Promise<void>
  /** Null until the channel is connected. */
  #connected: Client | null = null
  /** Null until the handshake has begun. */
  #session: Http2Session | null = null
  /** The acceptor's answer to the latest step of the handshake. */
  #answer: Promise<Uint8Array | null> = Promise.resolve(null)
  /** Ends each call in progress. */
  readonly #calls = new Set<(error: CallError) => void>()

  constructor(address: string, options: DialOptions) {
    super(address)
    this.#options = options
    this.#dialed = this.#connect().catch((thrown) => {
      if (thrown instanceof TlsRefusal && !this.isClosed)
        options.events.onRefused('tls', thrown.message)
      this.close(messageOf(thrown))
    })
    void this.closed.then((reason) => {
      for (const end of this.#calls) end(new CallError('lost', reason))
    })
  }

  get receivedBytes(): number {
    return this.#session?.socket?.bytesRead ?? 0
  }

  async send(step: Uint8Array): Promise<void> {
    await Promise.race([this.#dialed, this.closed])
    if (this.isClosed) return
    const metadata = new Metadata()
    metadata.set(handshakeKey, asBuffer(step))
    const { promise, resolve } = Promise.withResolvers<Uint8Array | null>()
    this.#answer = promise
    const stopFinding = findSession(metadata, (session) => this.#useSession(session))
    void promise.then(stopFinding)
    const path = pathOf(handshakeMethod)
    const call = this.#client.makeClientStreamRequest(
      path,
      passThrough,
      passThrough,
      metadata,
      (error, answer) => {
        if (error?.code === status.UNIMPLEMENTED && !this.isClosed)
          this.#options.events.onRefused('protocol', unknownProtocol)
        if (answer === undefined) this.close('the peer has ended the handshake')
        resolve(answer ?? null)
      }
    )
    call.end()
    void this.closed.then(() => call.cancel())
  }

  receive(): Promise<Uint8Array | null> {
    return this.isClosed ? Promise.resolve(null) : this.#answer
  }

  call(method: DescMethod, request: Uint8Array, options: CallOptions): Promise<Uint8Array> {
    this.#closeIfUsedUp()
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
        else reject(error === null ? new CallError('lost', 'no response') : this.#errorOf(error))
      }
    )
    this.#calls.add(end)
    return promise
  }

  /** On the wire, all streaming methods look alike. */
  open(method: DescMethod, options: CallOptions): OutgoingStream {
    this.#closeIfUsedUp()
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
    call.once('status', (last: StatusObject) =>
      end(last.code === status.OK ? null : this.#errorOf(last))
    )
    return {
      ended: stream.ended,
      send: (message) => stream.send(message),
      receive: () => stream.receive(),
      finish: () => void call.end(),
      cancel: () => end(new CallError('lost', 'the call was cancelled'))
    }
  }

  /** The link replaces a closed connection at once, and sends its requests again. */
  #closeIfUsedUp(): void {
    if ((this.#session?.state.nextStreamID ?? 0) > streamIdMax)
      this.close('the connection has used up its stream ids')
  }

  #useSession(session: Http2Session): void {
    this.#session = session
    try {
      this.binding = bindingOf(session.socket)
    } catch {
      // Only a socket that has been destroyed has no keys.
      this.close(connectionLost)
    }
  }

  /** gRPC may fail a call before it reports the end of its connection. */
  #errorOf(last: StatusObject): CallError {
    if (this.#session?.closed || this.#session?.destroyed) this.close(connectionLost)
    return errorOf(last)
  }

  get #client(): Client {
    assert(this.#connected !== null, 'calls begin after the handshake')
    return this.#connected
  }

  async #connect(): Promise<void> {
    const { names, tls, events, channel, failing } = this.#options
    // The caller gets this connection before it gets an event.
    await Promise.resolve()
    const { host, port } = parseAddress(this.remote)
    const onProblem = (problem: string) => {
      if (!this.isClosed) events.onStalled('the name server', problem)
    }
    this.#begin('the name server')
    const ips = isIP(host) === 0 ? await names.resolve(host, onProblem) : [host]
    const link = `${channel} ${this.remote}`
    const [ip = host] = ips
    if (ips.length === 1 && !failing.has(link)) {
      failing.set(link, true)
      this.#begin('the connection')
      this.#connected = await this.#openChannel(host, { ip, port, usesTls: tls !== null })
    }
    if (this.#connected === null) {
      const onStep = (step: DialStep) => this.#begin(step)
      const onSocket = (socket: Socket) => void this.closed.then(() => socket.destroy())
      const route = await examinePeer({ host, port, ips, tls, onStep, onSocket })
      this.#begin('the handshake')
      this.#connected = await this.#openChannel(host, route)
    }
    if (this.#connected === null) throw new Error(`${this.remote} has closed the connection`)
    failing.delete(link)
    this.#begin('the handshake')
  }

  /** Errors: the connection was closed meanwhile. */
  #begin(step: DialStep): void {
    if (this.isClosed) throw new Error('the connection attempt was abandoned')
    this.#options.events.onStep(step)
  }

  /** Resolves with a connected channel, or with null if it cannot connect. It never gets a second connection, which no handshake would cover. */
  async #openChannel(host: string, { ip, port, usesTls }: Route): Promise<Client | null> {
    const { tls } = this.#options
    const security =
      tls !== null && usesTls
        ? credentials.createFromSecureContext(tls.options.files.current.context, {
            checkServerIdentity: (_name, certificate) => checkServerIdentity(host, certificate)
          })
        : credentials.createInsecure()
    const client = new Client(`dns:${formatAddress({ host: ip, port })}`, security, {
      ...channelOptions,
      // Server Name Indication must not name an IP address.
      'grpc.ssl_target_name_override': isIP(host) === 0 ? host : 'anneal.invalid'
    })
    void this.closed.then(() => client.close())
    let state = client.getChannel().getConnectivityState(true)
    state = await nextState(client, state)
    while (state === connectivityState.CONNECTING) state = await nextState(client, state)
    if (state !== connectivityState.READY) {
      client.close()
      return null
    }
    void nextState(client, state).then(() => this.close(connectionLost))
    return client
  }
}

async function nextState(client: Client, known: connectivityState): Promise<connectivityState> {
  const channel = client.getChannel()
  if (channel.getConnectivityState(false) === known)
    await new Promise((changed) => channel.watchConnectivityState(known, Infinity, changed))
  return channel.getConnectivityState(false)
}
