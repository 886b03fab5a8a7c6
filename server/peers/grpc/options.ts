import type { ChannelOptions } from '@grpc/grpc-js'
import { asBuffer } from '../../../core/bytes.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'

export interface GrpcTransportOptions {
  /** A larger message, in either direction, ends its connection. */
  readonly messageBytesMax: number
  /** The interval between two beats of `Keepalive`. */
  readonly keepaliveMs: number
  readonly connectTimeoutMs?: number
  /** The most connections that a listener accepts. */
  readonly connectionsMax?: number
  /** Null sends plain text. */
  readonly tls: TlsEndpoint | null
}

export const connectTimeoutMsDefault = 5000

/** The message size limit of both sides until the handshake is complete. */
export function unauthenticatedBytesMax({ messageBytesMax }: GrpcTransportOptions): number {
  return Math.min(128 * 1024, messageBytesMax)
}

export const exchangePath = '/anneal.peer.v1.PeerLink/Exchange'
export const channelHeader = 'anneal-channel'

/** The stream's serializer and deserializer; the links encode their own messages. */
export const passThrough = (bytes: Uint8Array): Buffer => asBuffer(bytes)

// The HTTP/2 default of 64 KiB allows only 640 KiB/s at a round trip of 100 ms.
export const receiveWindowBytes = 4 * 1024 * 1024

export function commonOptions({ messageBytesMax }: GrpcTransportOptions): ChannelOptions {
  return {
    'grpc.max_receive_message_length': messageBytesMax,
    'grpc.max_send_message_length': messageBytesMax,
    // Channelz counts every message for a debugging service that nodes do not offer.
    'grpc.enable_channelz': 0
  }
}

export function dialOptions(options: GrpcTransportOptions): ChannelOptions {
  return {
    ...commonOptions(options),
    // `widenDialedMessages` lifts this for plain messages. It goes on limiting what a message may inflate to.
    'grpc.max_receive_message_length': unauthenticatedBytesMax(options),
    'grpc.enable_retries': 0,
    'grpc.initial_reconnect_backoff_ms': 100,
    'grpc.max_reconnect_backoff_ms': 2000,
    // Otherwise both channels share a TCP connection, and bulk messages delay small ones.
    'grpc.use_local_subchannel_pool': 1,
    'grpc.enable_http_proxy': 0,
    'grpc.service_config_disable_resolution': 1,
    'grpc-node.flow_control_window': receiveWindowBytes
  }
}
