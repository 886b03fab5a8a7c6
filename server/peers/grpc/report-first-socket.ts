import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'

const observer = new AsyncLocalStorage<(socket: Socket) => void>()

// Node.js publishes every outgoing TCP socket on this channel.
subscribe('net.client.socket', (message) => {
  observer.getStore()?.((message as { socket: Socket }).socket)
})

/**
 * Runs `work`, and reports the first TCP socket that it opens, even after it has returned. grpc-js does not expose the socket
 * of a channel, and closes it only with the help of the peer. A peer that stalls would keep one socket for each attempt.
 */
export function reportFirstSocket<T>(work: () => T, onSocket: (socket: Socket) => void): T {
  let isFirst = true
  return observer.run((socket) => {
    if (isFirst) onSocket(socket)
    isFirst = false
  }, work)
}
