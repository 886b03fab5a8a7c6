import {
  type DescField,
  type DescMessage,
  fromBinary,
  type MessageShape,
  ScalarType
} from '@bufbuild/protobuf'
import { BinaryReader, WireType } from '@bufbuild/protobuf/wire'
import { DecodeError, messageOf } from './errors.ts'
import { mebi, messageBytesMax } from './limits.ts'

/** The fields of a generated message as read-only data, without the library's bookkeeping. */
export type Plain<T> = T extends Uint8Array | string | number | bigint | boolean | undefined
  ? T
  : T extends readonly (infer Element)[]
    ? readonly Plain<Element>[]
    : { readonly [Name in keyof T as Exclude<Name, '$typeName' | '$unknown'>]: Plain<T[Name]> }

/** The most memory that the decoded form of a message may take, apart from its strings. */
const decodedBytesMax = 64 * mebi
/** About what a submessage or a `bytes` field takes in the heap, and what any other value takes. */
const objectBytes = 128
const scalarBytes = 32

/**
 * Decodes a message without its unknown fields. Its `bytes` fields share memory with the input.
 *
 * Two bytes can decode to an object of 128. The size of an ordinary message bounds that well enough. A few kinds of message must be
 * far larger, such as the cluster's metadata, so the values of a large one are counted before they are created.
 *
 * Errors: DecodeError.
 */
export function decodeMessage<Schema extends DescMessage>(
  schema: Schema,
  bytes: Uint8Array
): MessageShape<Schema> {
  try {
    if (bytes.length > messageBytesMax.batch && decodedBytes(schema, bytes) > decodedBytesMax)
      throw new Error('it has too many values')
    return fromBinary(schema, bytes, { readUnknownFields: false })
  } catch (thrown) {
    throw new DecodeError(`invalid ${schema.name} message: ${messageOf(thrown)}`)
  }
}

/**
 * Estimates the memory of a decoded message. It insists on wire types and lengths, because `fromBinary` does not, and could read other
 * values than those that were counted.
 */
function decodedBytes(schema: DescMessage, bytes: Uint8Array): number {
  const reader = new BinaryReader(bytes)
  let total = objectBytes
  while (reader.pos < reader.len && total <= decodedBytesMax) {
    const [number, wireType] = reader.tag()
    const field = schema.fields.find((candidate) => candidate.number === number)
    if (field === undefined) reader.skip(wireType, number)
    else if (field.fieldKind === 'list' && field.packed && wireType === WireType.LengthDelimited) {
      const list = new BinaryReader(reader.bytes())
      for (const each = wireTypeOf(field); list.pos < list.len; list.skip(each))
        total += scalarBytes
    } else if (wireType !== wireTypeOf(field))
      throw new Error(`${field.name} has wire type ${wireType}`)
    else if (field.message !== undefined) total += decodedBytes(field.message, reader.bytes())
    else {
      reader.skip(wireType)
      total += field.scalar === ScalarType.BYTES ? objectBytes : scalarBytes
    }
  }
  return total
}

function wireTypeOf({ message, scalar }: DescField): WireType {
  const { STRING, BYTES, DOUBLE, FIXED64, SFIXED64, FLOAT, FIXED32, SFIXED32 } = ScalarType
  if (message || scalar === STRING || scalar === BYTES) return WireType.LengthDelimited
  if (scalar === DOUBLE || scalar === FIXED64 || scalar === SFIXED64) return WireType.Bit64
  if (scalar === FLOAT || scalar === FIXED32 || scalar === SFIXED32) return WireType.Bit32
  return WireType.Varint
}
