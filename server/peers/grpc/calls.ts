/** Adapts the metadata, the status and the streams of grpc-js to the ports. */
import type { Socket } from 'node:net'
import type { Readable, Writable } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import type { DescMethod } from '@bufbuild/protobuf'
import { Metadata, type StatusObject, status } from '@grpc/grpc-js'
import { asBuffer, noBytes } from '../../../core/bytes.ts'
import { CallError, parseFailureCode } from '../../../core/errors.ts'
import { mebi } from '../../../core/limits.ts'
import type { ByteStream, CallMetadata } from '../../../core/ports.ts'
import { Authentication } from '../../../proto/gen/anneal/peer/v1/handshake_pb.ts'

/** The only method that a stranger may call, and the metadata that has its step. */
export const handshakeMethod = Authentication.method.shake
export const handshakeKey = 'anneal-handshake-bin'

/** The serializer and deserializer of every method. The layer above encodes the messages, so that the simulator runs that too. */
export const passThrough = asBuffer

/** The HTTP/2 default of 64 KiB allows only 640 KiB/s at a round trip of 100 ms. */
export const receiveWindowBytes = 4 * mebi

/** A sender waits while more than this is queued on its stream. */
const sendWindowBytes = mebi
/** Each message counts this much more, so that many tiny messages fill the window too. */
const messageOverheadBytes = 256
const statusCharactersMax = 2000
const bindingBytes = 32

const statusOfCode: Partial<Record<CallError['code'], status>> = {
  bad_request: status.INVALID_ARGUMENT,
  overloaded: status.RESOURCE_EXHAUSTED,
  disk_full: status.RESOURCE_EXHAUSTED,
  not_ready: status.UNAVAILABLE,
  lost: status.UNAVAILABLE,
  internal: status.INTERNAL
}

/** Returns the channel binding `tls-exporter` of RFC 9266 for an open socket, or no bytes if the socket has no TLS. */
export function bindingOf(socket: Socket | TLSSocket): Uint8Array {
  // The socket of an HTTP/2 session is a proxy, for which `in` and `instanceof` are unreliable.
  const secure = socket as TLSSocket
  if (secure.encrypted !== true) return noBytes
  return secure.exportKeyingMaterial(bindingBytes, 'EXPORTER-Channel-Binding', Buffer.alloc(0))
}

export function pathOf({ parent, name }: DescMethod): string {
  return `/${parent.typeName}/${name}`
}

export function encodeMetadata({ epoch, traceparent }: CallMetadata): Metadata {
  const metadata = new Metadata()
  if (epoch !== '') metadata.set('anneal-epoch', epoch)
  if (traceparent !== '') metadata.set('traceparent', traceparent)
  return metadata
}

export function decodeMetadata(metadata: Metadata): CallMetadata {
  return { epoch: textOf(metadata, 'anneal-epoch'), traceparent: textOf(metadata, 'traceparent') }
}

function textOf(metadata: Metadata, key: string): string {
  return metadata.get(key)[0]?.toString() ?? ''
}

/** Returns the status with which a call ends if its handler has thrown. */
export function statusOf(thrown: unknown): StatusObject {
  const error = thrown instanceof CallError ? thrown : new CallError('internal', String(thrown))
  const metadata = new Metadata()
  if (error.code !== 'lost') metadata.set('anneal-code', error.code)
  if (error.details !== '') metadata.set('anneal-details-bin', Buffer.from(error.details))
  const details = error.message.slice(0, statusCharactersMax).toWellFormed()
  return { code: statusOfCode[error.code] ?? status.FAILED_PRECONDITION, details, metadata }
}

/** Reverses `statusOf`. A status without a code in its trailers is from gRPC itself. */
export function errorOf({ code, details, metadata }: StatusObject): CallError {
  const failure = textOf(metadata, 'anneal-code')
  if (failure !== '')
    return new CallError(parseFailureCode(failure), details, textOf(metadata, 'anneal-details-bin'))
  if (code === status.DEADLINE_EXCEEDED) return new CallError('deadline', details)
  if (code !== status.UNIMPLEMENTED) return new CallError('lost', details)
  const problem = 'the peer does not know this request: run the same release on all nodes'
  return new CallError('bad_request', problem)
}

/** Either side of a streaming call. The stream of grpc-js is read only on demand, so flow control slows a sender down. */
export class GrpcStream implements ByteStream {
  readonly #duplex: Readable & Writable
  readonly #ended = Promise.withResolvers<void>()
  readonly ended = this.#ended.promise
  /** Resolves when a full window has room again. */
  #room: PromiseWithResolvers<void> | null = null
  #queuedBytes = 0
  #isOver = false
  #error: CallError | null = null
  /** A client cannot tell the last message from a failure until it has the status. */
  readonly #side: 'client' | 'server'
  #wake = () => {}

  constructor(duplex: Readable & Writable, side: 'client' | 'server') {
    this.#duplex = duplex
    this.#side = side
    duplex.on('readable', () => this.#wake())
    duplex.on('end', () => this.#wake())
    // The status of the call follows every error, but an error without a listener would end the process.
    duplex.on('error', () => {})
  }

  send(message: Uint8Array): Promise<void> {
    if (this.#isOver) return this.ended
    const bytes = message.length + messageOverheadBytes
    this.#queuedBytes += bytes
    this.#duplex.write(message, () => {
      this.#queuedBytes -= bytes
      if (this.#queuedBytes > sendWindowBytes) return
      this.#room?.resolve()
      this.#room = null
    })
    if (this.#queuedBytes > sendWindowBytes) this.#room ??= Promise.withResolvers()
    return this.#room?.promise ?? Promise.resolve()
  }

  async receive(): Promise<Uint8Array | null> {
    for (;;) {
      const message: Uint8Array | null = this.#duplex.read()
      if (message !== null) return message
      if (this.#error !== null) throw this.#error
      if (this.#side === 'client' ? this.#isOver : this.#duplex.readableEnded) return null
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
  }

  /** Records the end of the call. `error` is null if it has succeeded. */
  end(error: CallError | null): void {
    if (this.#isOver) return
    this.#isOver = true
    this.#error = error
    this.#room?.resolve()
    this.#ended.resolve()
    this.#wake()
  }
}

/** The part of a connection that is the same on both sides. */
export class ClosableConnection {
  readonly remote: string
  readonly #closed = Promise.withResolvers<string>()
  readonly closed = this.#closed.promise
  isClosed = false
  binding: Uint8Array = noBytes

  constructor(remote: string) {
    this.remote = remote
  }

  close(reason: string): void {
    this.isClosed = true
    this.#closed.resolve(reason)
  }
}
