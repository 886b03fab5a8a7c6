import type { Http2Session } from 'node:http2'
import { receiveWindowBytes } from './options.ts'

/** What grpc-js keeps to itself under these names, each in the one before; undefined where it has moved. */
function reach(stream: object, ...names: readonly string[]): unknown {
  let found: unknown = stream
  for (const name of names) found = isObject(found) ? Reflect.get(found, name) : undefined
  return found
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

/**
 * Widens the receive window of an accepted stream and its connection. grpc-js has an option for the dialing side only;
 * with the 64 KiB that HTTP/2 starts with, a round trip of 100 ms limits what a peer can send to 640 KiB a second. The
 * session is private to grpc-js: should it move, the window stays what it was, and nothing else changes.
 */
export function widenReceiveWindow(stream: object): void {
  const session = reach(stream, 'call', 'stream', 'session')
  if (!isHttp2Session(session) || session.destroyed) return
  session.settings({ initialWindowSize: receiveWindowBytes })
  session.setLocalWindowSize(receiveWindowBytes)
}

/**
 * Bounds the messages of an accepted stream from now on, and unpacks none: no node sends packed ones, and 260 KB can stand for
 * 256 MiB. grpc-js has one limit for all streams, from their beginning; these fields are private to it.
 */
export function limitMessages(stream: object, bytesMax: number): void {
  const call = reach(stream, 'call')
  const decoder = reach(stream, 'call', 'decoder')
  if (isObject(call)) Reflect.set(call, 'incomingEncoding', 'identity')
  if (isObject(decoder)) Reflect.set(decoder, 'maxReadMessageLength', bytesMax)
}

function isHttp2Session(value: unknown): value is Http2Session {
  return (
    isObject(value) &&
    typeof Reflect.get(value, 'settings') === 'function' &&
    typeof Reflect.get(value, 'setLocalWindowSize') === 'function'
  )
}
