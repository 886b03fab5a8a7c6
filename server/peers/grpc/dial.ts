import { isIP } from 'node:net'
import { addAbortSignal } from 'node:stream'
import { checkServerIdentity } from 'node:tls'
import { type ChannelOptions, Client, credentials, Metadata } from '@grpc/grpc-js'
import { messageOf } from '../../../core/errors.ts'
import type { Channel, Connection, ConnectionEvents, DialStep } from '../../../core/ports.ts'
import { type Address, formatAddress, parseAddress } from '../../config/address.ts'
import { TlsRefusal } from '../../tls/endpoint.ts'
import { GrpcConnection } from './connection.ts'
import type { NameTable } from './name-table.ts'
import {
  channelHeader,
  commonGrpcOptions,
  connectTimeoutMsDefault,
  exchangePath,
  type GrpcTransportOptions,
  passThrough,
  receiveWindowBytes
} from './options.ts'
import { type ProbedPeer, probePeer } from './probe.ts'
import { reportFirstSocket } from './report-first-socket.ts'

/** Makes one connection attempt, on a gRPC channel of its own that ends with the stream. */
export function dialGrpc(
  address: string,
  channel: Channel,
  events: ConnectionEvents,
  names: NameTable,
  options: GrpcTransportOptions
): Connection {
  const closed = new AbortController()
  const connection = new GrpcConnection({
    keepaliveMs: options.keepaliveMs,
    messageBytesMax: options.messageBytesMax,
    channel,
    remote: address,
    hangUp: () => closed.abort()
  })
  connection.events = events
  const timeoutMs = options.connectTimeoutMs ?? connectTimeoutMsDefault
  let step: DialStep = 'the name server'
  const begin = (next: DialStep) => {
    step = next
    if (!connection.isClosed) events.onStep?.(step)
  }
  const reportStall = (reason: string) => {
    if (!connection.isClosed) events.onStalled?.(step, reason)
  }
  const timeOut = () => {
    const reason = `the dial timed out after ${timeoutMs} ms while it waited for ${step}`
    reportStall(reason)
    connection.close(reason)
  }
  const timer = setTimeout(timeOut, timeoutMs).unref()
  closed.signal.addEventListener('abort', () => clearTimeout(timer))

  async function findIps(host: string): Promise<readonly string[]> {
    return isIP(host) === 0 ? names.resolve(host, reportStall) : [host]
  }

  async function openStream(): Promise<void> {
    const peer = parseAddress(address)
    const ips = await findIps(peer.host)
    if (connection.isClosed) return
    const probed = await probePeer(peer, ips, options.tls, closed.signal, begin)
    if (connection.isClosed) return
    const client = createClient(peer, probed, options)
    const metadata = new Metadata()
    metadata.set(channelHeader, channel)
    const stream = reportFirstSocket(
      () => client.makeBidiStreamRequest(exchangePath, passThrough, passThrough, metadata),
      (socket) => addAbortSignal(closed.signal, socket).on('error', () => {})
    )
    closed.signal.addEventListener('abort', () => {
      stream.cancel()
      client.close()
    })
    stream.once('metadata', () => {
      clearTimeout(timer)
      connection.opened(stream)
    })
    stream.on('data', (message: Uint8Array) => connection.received(message))
    // A status follows every error, but an error without a listener would end the process.
    stream.on('error', () => {})
    stream.once('status', ({ code, details }) => connection.close(details || `gRPC status ${code}`))
  }

  openStream().catch((thrown) => {
    if (thrown instanceof TlsRefusal && !connection.isClosed) events.onRefused?.(thrown.message)
    connection.close(messageOf(thrown))
  })
  return connection
}

/** Creates a client for the IP address that has answered, so grpc-js looks up no name. The certificate must still name the host. */
function createClient(
  { host, port }: Address,
  { ip, usesTls }: ProbedPeer,
  options: GrpcTransportOptions
): Client {
  const target = `dns:${formatAddress({ host: ip, port })}`
  const channelOptions: ChannelOptions = {
    ...commonGrpcOptions(options),
    'grpc.enable_retries': 0,
    // Otherwise both channels share a TCP connection, and bulk messages delay small ones.
    'grpc.use_local_subchannel_pool': 1,
    'grpc.enable_http_proxy': 0,
    'grpc.service_config_disable_resolution': 1,
    'grpc-node.flow_control_window': receiveWindowBytes
  }
  if (options.tls === null || !usesTls) {
    return new Client(target, credentials.createInsecure(), channelOptions)
  }
  const secure = credentials.createFromSecureContext(options.tls.options.files.current.context, {
    checkServerIdentity: (_serverName, certificate) => checkServerIdentity(host, certificate)
  })
  // grpc-js always sends a server name, and TLS does not allow an IP address there.
  const serverName = isIP(host) === 0 ? host : 'anneal.invalid'
  return new Client(target, secure, {
    ...channelOptions,
    'grpc.ssl_target_name_override': serverName
  })
}
