import { Client, Metadata } from '@grpc/grpc-js'
import { AnnealError } from '../../../core/errors.ts'
import type { Channel, Connection, ConnectionEvents } from '../../../core/ports.ts'
import { formatAddress, parseAddress } from '../../config/address.ts'
import { TlsRefusal } from '../../tls/endpoint.ts'
import { GrpcConnection } from './connection.ts'
import { DialCredentials, widenDialedMessages } from './internals.ts'
import {
  channelHeader,
  connectTimeoutMsDefault,
  dialOptions,
  exchangePath,
  type GrpcTransportOptions,
  passThrough
} from './options.ts'

/** Makes one connection attempt, on a gRPC channel of its own that ends with the stream. */
export function dialGrpc(
  address: string,
  channel: Channel,
  events: ConnectionEvents,
  options: GrpcTransportOptions
): Connection {
  let release = (): void => {}
  const credentials = new DialCredentials(async (socket, capture) => {
    if (!options.tls) {
      capture(socket)
      return socket
    }
    return options.tls.dial(socket, parseAddress(address).host, capture).catch((thrown) => {
      if (thrown instanceof TlsRefusal && !connection.isClosed) events.onRefused?.(thrown.message)
      throw thrown
    })
  })
  const connection = new GrpcConnection({
    keepaliveMs: options.keepaliveMs,
    messageBytesMax: options.messageBytesMax,
    channel,
    remote: address,
    isHeard: () => credentials.isHeard(),
    hangUp: () => release(),
    onTrust: () => widenDialedMessages(connection.stream, options.messageBytesMax)
  })
  connection.events = events
  try {
    const target = `dns:${formatAddress(parseAddress(address))}`
    const client = new Client(target, credentials, dialOptions(options))
    const metadata = new Metadata()
    metadata.set(channelHeader, channel)
    const stream = client.makeBidiStreamRequest(exchangePath, passThrough, passThrough, metadata)
    const timeoutMs = options.connectTimeoutMs ?? connectTimeoutMsDefault
    const timeOut = () => connection.close(`${address} did not answer within ${timeoutMs} ms`)
    const timer = setTimeout(timeOut, timeoutMs).unref()
    connection.stream = stream
    stream.once('metadata', () => {
      clearTimeout(timer)
      connection.opened()
    })
    stream.on('data', (message: Uint8Array) => connection.received(message))
    // A status follows every error, but an error without a listener would end the process.
    stream.on('error', () => {})
    stream.once('status', ({ code, details }) => connection.close(details || `gRPC status ${code}`))
    release = () => {
      clearTimeout(timer)
      stream.cancel()
      client.close()
      credentials.hangUp()
    }
  } catch (thrown) {
    connection.close(AnnealError.from(thrown).message)
  }
  return connection
}
