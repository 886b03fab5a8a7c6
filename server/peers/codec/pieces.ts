import { ByteWriter, noBytes, varintRoom } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'
import { batchBytesMax, messageBytesMax } from '../../../core/limits.ts'
import { inflateMessage } from './compression.ts'
import { type EncodedFrame, encodeUpToTail } from './frame-codec.ts'
import {
  FieldReader,
  lengthOfMessage,
  lengthOfUint,
  writeMessage,
  writeMessageHead,
  writeUint
} from './wire-format.ts'

const pieceField = 3
const totalField = 1
const offsetField = 2
const dataField = 3

/**
 * Yields the messages of a frame that has a tail. The sender cuts them as the connection drains. As one message, a large
 * value would be copied twice for each replica, and twice more on the receiver.
 */
export function* piecesOf(frame: EncodedFrame): Generator<Buffer, void> {
  const head = encodeUpToTail(frame)
  const { tail } = frame
  const total = head.length + tail.length
  yield encodePiece(total, 0, head)
  for (let at = 0; at < tail.length; at += batchBytesMax) {
    yield encodePiece(total, head.length + at, tail.subarray(at, at + batchBytesMax))
  }
}

function encodePiece(total: number, offset: number, data: Uint8Array): Buffer {
  const bytes =
    lengthOfUint(totalField, total) +
    lengthOfUint(offsetField, offset) +
    lengthOfMessage(dataField, data.length)
  const writer = new ByteWriter(lengthOfMessage(pieceField, bytes) + varintRoom)
  writeMessageHead(writer, pieceField, bytes)
  writeUint(writer, totalField, total)
  writeUint(writer, offsetField, offset)
  writeMessage(writer, dataField, data)
  return writer.finish()
}

/** Joins the pieces that arrive on one connection. */
export class PieceJoiner {
  #whole: Buffer = noBytes
  #length = 0

  /**
   * Returns the message to decode: this one, or the whole of which it is the last piece. Otherwise it returns an empty
   * message. A sender may give up a frame between two pieces.
   *
   * Errors: DecodeError if a piece is malformed.
   */
  receive(received: Uint8Array): Uint8Array {
    const message = inflateMessage(received)
    const fields = new FieldReader(message)
    if (fields.next() !== pieceField) return this.#end(message)
    const { total, offset, data } = decodePiece(fields.message())
    if (offset === 0) this.#whole = Buffer.allocUnsafeSlow(total)
    else if (offset !== this.#length || total !== this.#whole.length) return this.#end(noBytes)
    this.#whole.set(data, offset)
    this.#length = offset + data.length
    return this.#length === total ? this.#end(this.#whole) : noBytes
  }

  #end(message: Uint8Array): Uint8Array {
    this.#whole = noBytes
    this.#length = 0
    return message
  }
}

function decodePiece(fields: FieldReader) {
  const piece = { total: 0, offset: 0, data: noBytes }
  for (let field = fields.next(); field !== 0; field = fields.next()) {
    if (field === totalField) piece.total = fields.uint()
    else if (field === offsetField) piece.offset = fields.uint()
    else if (field === dataField) piece.data = fields.bytes()
  }
  if (piece.total <= messageBytesMax && piece.offset + piece.data.length <= piece.total)
    return piece
  throw new DecodeError(`a piece lies outside its message of ${piece.total} bytes`)
}
