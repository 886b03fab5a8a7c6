import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import {
  create,
  type DescMessage,
  type MessageInitShape,
  type MessageShape,
  toBinary
} from '@bufbuild/protobuf'
import { asBuffer, ByteWriter, noBytes, totalLength, varintRoom } from '../../core/bytes.ts'
import { CallError, checkInput, DecodeError, messageOf } from '../../core/errors.ts'
import { chunkedBytesMax, kibi, messageBytesMax } from '../../core/limits.ts'
import type { ByteStream } from '../../core/ports.ts'
import { decodeMessage } from '../../core/protobuf.ts'
import { CompressedSchema } from '../../proto/gen/anneal/peer/v1/common_pb.ts'
import type { PeerTraffic, RequestCounts } from './traffic.ts'

/** What the calls on a connection know about the peer at its other end. */
export interface PeerRoute {
  readonly traffic: PeerTraffic
  /** Whether the peer is in another region, and messages to it are compressed. */
  readonly compresses: () => boolean
  /** Called for each message that arrives. */
  readonly onHeard: () => void
}

interface MessageStreamOptions<In, Out> {
  readonly incoming: In
  readonly outgoing: Out
  /** The largest message that is received. Default: `messageBytesMax.call`. */
  readonly bytesMax?: number
  readonly route: PeerRoute
  /** Gets the bytes of both directions, if all messages have the same cause. */
  readonly counts?: RequestCounts
}

/** The smallest message that is compressed. A smaller one rarely saves more than the zstd header costs. */
const compressedBytesMin = 128
const zstdWindowLogMax = 21
/** The tags with which the fields `Compressed.zstd` and `chunk` begin. */
const compressedTag = [0xc2, 0x3e] as const
const chunkTag = 0x7a
/** The bytes that gRPC and HTTP/2 add to a message. */
const framingBytes = 14

/** The typed messages of a streaming call. Data that is too large for a message follows it in chunks. */
export class MessageStream<In extends DescMessage, Out extends DescMessage> {
  /** The bytes of the messages so far, with their framing and before compression. The chunks are counted apart. */
  readonly bytes = { sent: 0, received: 0, chunks: 0 }
  /** The same for the traffic metrics, which count the chunks too, but no framing. */
  readonly counts: RequestCounts
  /** Resolves when the call is over. */
  readonly ended: Promise<void>
  readonly #stream: ByteStream
  readonly #options: MessageStreamOptions<In, Out>
  /** Resolves when all earlier messages and their chunks are queued. */
  #sent = Promise.resolve()
  #maySend = true

  constructor(stream: ByteStream, options: MessageStreamOptions<In, Out>) {
    this.#stream = stream
    this.#options = options
    this.counts = options.counts ?? { requests: 0, requestBytes: 0, responseBytes: 0 }
    this.ended = stream.ended.then(() => this.stopSending())
  }

  /** Drops the messages and chunks that are not queued yet, and all later ones. */
  stopSending(): void {
    this.#maySend = false
  }

  /** Sends a message, and then `data` in chunks. Resolves when there is room for more, or when the call is over. */
  send(fields: MessageInitShape<Out>, data: readonly Uint8Array[] = []): Promise<void> {
    const message = encodeMessage(this.#options.outgoing, fields)
    this.bytes.sent += message.length + framingBytes
    this.#sent = this.#sent.then(() => this.#write(message))
    return data.length === 0 ? this.#sent : this.sendData(data)
  }

  /** Sends data that an earlier message has announced. It encodes one chunk at a time, so it never holds a copy of the whole. */
  sendData(data: readonly Uint8Array[]): Promise<void> {
    const { bytesMax = messageBytesMax.call } = this.#options
    // A page of a fill fits into one chunk, which its receiver need not copy.
    const chunkBytes = bytesMax === messageBytesMax.call ? bytesMax - kibi : bytesMax / 2
    this.#sent = this.#sent.then(async () => {
      for (const pieces of chunksOf(data, chunkBytes)) {
        if (!this.#maySend) return
        const length = totalLength(pieces)
        this.bytes.chunks += length
        // The generated encoder would copy the chunk twice.
        const writer = new ByteWriter(1 + varintRoom + length).varint(chunkTag).varint(length)
        for (const piece of pieces) writer.bytes(piece)
        await this.#write(writer.finish())
      }
    })
    return this.#sent
  }

  /** Resolves with the next message, or with null after the last. Errors: CallError, DecodeError. */
  async receive(): Promise<MessageShape<In> | null> {
    const message = await this.#read()
    if (message === null) return null
    this.bytes.received += message.length + framingBytes
    return decodeMessage(this.#options.incoming, message)
  }

  /** Joins the chunks that follow a message. Errors: CallError, DecodeError. */
  async receiveData(length: number, onChunk?: (bytes: number) => void): Promise<Buffer> {
    checkInput(length <= chunkedBytesMax, 'a message announces too much data')
    let joined = noBytes
    for (let filled = 0; filled < length;) {
      const encoded = await this.#read()
      if (encoded === null)
        throw new CallError('lost', 'the sender has stopped before its last chunk')
      const message = decodeMessage(this.#options.incoming, encoded)
      const chunk = 'chunk' in message ? message.chunk : null
      checkInput(chunk instanceof Uint8Array && chunk.length > 0, 'a chunk is missing')
      checkInput(filled + chunk.length <= length, 'a chunk is longer than announced')
      onChunk?.(chunk.length)
      this.bytes.chunks += chunk.length
      if (chunk.length === length) return asBuffer(chunk)
      if (filled === 0) joined = Buffer.allocUnsafeSlow(length)
      joined.set(chunk, filled)
      filled += chunk.length
    }
    return joined
  }

  #write(message: Uint8Array): Promise<void> {
    if (!this.#maySend) return Promise.resolve()
    this.counts.requestBytes += message.length
    return this.#stream.send(pack(message, this.#options.route))
  }

  async #read(): Promise<Uint8Array | null> {
    const { route, bytesMax } = this.#options
    const packed = await this.#stream.receive()
    if (packed === null) return null
    const message = unpack(packed, route, bytesMax)
    this.counts.responseBytes += message.length
    return message
  }
}

/** Cuts the parts into the pieces of full chunks. So a key shares the chunk of its value, and the receiver need not join them. */
function* chunksOf(parts: readonly Uint8Array[], chunkBytes: number): Generator<Uint8Array[]> {
  const pieces: Uint8Array[] = []
  let room = chunkBytes
  for (const part of parts) {
    for (let start = 0; start < part.length;) {
      const piece = part.subarray(start, start + room)
      pieces.push(piece)
      start += piece.length
      room -= piece.length
      if (room > 0) continue
      yield pieces.splice(0)
      room = chunkBytes
    }
  }
  if (pieces.length > 0) yield pieces
}

export function encodeMessage<Schema extends DescMessage>(
  schema: Schema,
  fields: MessageInitShape<Schema>
): Uint8Array {
  return toBinary(schema, create(schema, fields))
}

/** Returns a message as the transport gets it, and counts it. It is compressed if the route demands that and it shrinks. */
export function pack(message: Uint8Array, route: PeerRoute): Uint8Array {
  let packed = message
  if (message.length >= compressedBytesMin && route.compresses()) {
    const zstd = zstdCompressSync(message, {
      chunkSize: message.length,
      pledgedSrcSize: message.length,
      params: { [constants.ZSTD_c_compressionLevel]: 1 }
    })
    const compressed = encodeMessage(CompressedSchema, { zstd })
    if (compressed.length < message.length) packed = compressed
  }
  route.traffic.countMessage(packed.length)
  return packed
}

/** Reverses `pack` for a message that has arrived. Errors: DecodeError if it is or inflates to more than `bytesMax`. */
export function unpack(packed: Uint8Array, route: PeerRoute, bytesMax = messageBytesMax.call) {
  route.onHeard()
  if (packed.length > bytesMax)
    throw new DecodeError(`a message of ${packed.length} bytes exceeds the limit of ${bytesMax}`)
  if (packed[0] !== compressedTag[0] || packed[1] !== compressedTag[1]) return packed
  try {
    return zstdDecompressSync(decodeMessage(CompressedSchema, packed).zstd, {
      maxOutputLength: bytesMax,
      params: { [constants.ZSTD_d_windowLogMax]: zstdWindowLogMax }
    })
  } catch (thrown) {
    throw new DecodeError(`a compressed message cannot be inflated: ${messageOf(thrown)}`)
  }
}
