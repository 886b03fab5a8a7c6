import type { ChannelOptions } from '@grpc/grpc-js'
import { asBuffer } from '../../../core/bytes.ts'
import { mebi } from '../../../core/limits.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'
import type { LookUp } from './name-table.ts'

export interface GrpcTransportOptions {
  /**
   * A larger message, in either direction, ends its connection. The limit must be small, because it also applies to
   * peers that are not authenticated yet, and because only a complete message counts as a sign of life.
   */
  readonly messageBytesMax: number
  /** The interval between two beats of `Keepalive`. */
  readonly keepaliveMs: number
  readonly connectTimeoutMs?: number
  /** The most connections that a listener accepts. */
  readonly connectionsMax?: number
  /** Default: the resolver of the operating system. */
  readonly lookUp?: LookUp
  /** Null sends plain text. */
  readonly tls: TlsEndpoint | null
}

export const connectTimeoutMsDefault = 5000

export const exchangePath = '/anneal.peer.v1.PeerLink/Exchange'
export const channelHeader = 'anneal-channel'

/** The serializer and deserializer of the stream. The links encode their own messages. */
export const passThrough = asBuffer

/** The HTTP/2 default of 64 KiB allows only 640 KiB/s at a round trip of 100 ms. */
export const receiveWindowBytes = 4 * mebi

/** The options that the client and the server of grpc-js have in common. */
export function commonGrpcOptions({ messageBytesMax }: GrpcTransportOptions): ChannelOptions {
  return {
    'grpc.max_receive_message_length': messageBytesMax,
    'grpc.max_send_message_length': messageBytesMax,
    // Channelz counts every message for a debugging service that nodes do not offer.
    'grpc.enable_channelz': 0
  }
}
