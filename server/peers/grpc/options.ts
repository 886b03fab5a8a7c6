import type { ChannelOptions } from '@grpc/grpc-js'
import { asBuffer } from '../../../core/bytes.ts'

export interface GrpcTransportOptions {
  /** A larger message, in either direction, ends its connection. */
  readonly messageBytesMax: number
  /** As often as this each side lets the other hear something; who is silent for four times as long is gone. */
  readonly keepaliveMs: number
  /** A dialed connection that is not open by then is given up. */
  readonly connectTimeoutMs?: number
}

export const connectTimeoutMsDefault = 5000

export const exchangePath = '/anneal.peer.v1.PeerLink/Exchange'
export const channelHeader = 'anneal-channel'

/** Serializer and deserializer of the stream: messages are bytes, and stay the bytes they are. */
export const passThrough = (bytes: Uint8Array): Buffer => asBuffer(bytes)

// HTTP/2 starts with 64 KiB, which between regions 100 ms apart would mean 640 KiB a second.
export const receiveWindowBytes = 4 * 1024 * 1024

/** What both sides set because grpc-js leaves it off, unlimited, or looks for it in the environment. */
export function commonOptions({ messageBytesMax }: GrpcTransportOptions): ChannelOptions {
  return {
    'grpc.max_receive_message_length': messageBytesMax,
    'grpc.max_send_message_length': messageBytesMax,
    // Channelz keeps counts of every message for a debugging service that is not offered here.
    'grpc.enable_channelz': 0
  }
}

export function dialOptions(options: GrpcTransportOptions): ChannelOptions {
  return {
    ...commonOptions(options),
    'grpc.enable_retries': 0,
    'grpc.initial_reconnect_backoff_ms': 100,
    'grpc.max_reconnect_backoff_ms': 2000,
    // Small and bulk to one peer would otherwise share a TCP connection, and bulk would queue ahead of small.
    'grpc.use_local_subchannel_pool': 1,
    'grpc.enable_http_proxy': 0,
    'grpc.service_config_disable_resolution': 1,
    'grpc-node.flow_control_window': receiveWindowBytes
  }
}
