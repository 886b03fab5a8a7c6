import {
  type DescField,
  type DescMessage,
  fromBinary,
  type MessageShape,
  ScalarType
} from '@bufbuild/protobuf'
import { BinaryReader, WireType } from '@bufbuild/protobuf/wire'
import { DecodeError, messageOf } from './errors.ts'
import { increaseCount } from './maps.ts'

/** The fields of a generated message as read-only data, without the library's bookkeeping. */
export type Plain<T> = T extends Uint8Array | string | number | bigint | boolean | undefined
  ? T
  : T extends readonly (infer Element)[]
    ? readonly Plain<Element>[]
    : { readonly [Name in keyof T as Exclude<Name, '$typeName' | '$unknown'>]: Plain<T[Name]> }

/** The maximum number of values of a field, counted over a whole message. */
export type FieldLimits = ReadonlyMap<DescField, number>

const defaultFieldLimit = 2 ** 18

/**
 * Decodes an untrusted message. Its `bytes` fields share memory with the input.
 *
 * Two bytes of input can decode to an object of hundreds of bytes, so a size limit alone does not bound memory. A first
 * pass therefore counts the values of each field without creating them.
 *
 * Errors: DecodeError if the input is malformed or a field exceeds its limit.
 */
export function decodeMessage<Schema extends DescMessage>(
  schema: Schema,
  bytes: Uint8Array,
  limits?: FieldLimits
): MessageShape<Schema> {
  const counts = new Map<DescField, number>()
  try {
    visitValues(schema, new BinaryReader(bytes), bytes.length, (field) => {
      const count = increaseCount(counts, field)
      const limit = limits?.get(field) ?? defaultFieldLimit
      if (count > limit) throw new Error(`${field.name} has more than ${limit} values`)
    })
    return fromBinary(schema, bytes, { readUnknownFields: false })
  } catch (thrown) {
    throw new DecodeError(`invalid ${schema.name} message: ${messageOf(thrown)}`)
  }
}

// `fromBinary` checks neither wire types nor nested lengths. Without those checks here, it could parse the input
// differently and create values that were not counted.
function visitValues(
  schema: DescMessage,
  reader: BinaryReader,
  end: number,
  visit: (field: DescField) => void
): void {
  while (reader.pos < end) {
    const [number, wireType] = reader.tag()
    const field = schema.fields.find((candidate) => candidate.number === number)
    if (field === undefined) {
      reader.skip(wireType, number)
      continue
    }
    const valueType = wireTypeOf(field)
    if (wireType === valueType) {
      visit(field)
      if (field.message === undefined) skipValue(reader, valueType)
      else visitValues(field.message, reader, reader.uint32() + reader.pos, visit)
    } else if (field.fieldKind === 'list' && wireType === WireType.LengthDelimited) {
      const packed = new BinaryReader(reader.bytes())
      for (; packed.pos < packed.len; skipValue(packed, valueType)) visit(field)
    } else throw new Error(`${field.name} has wire type ${wireType}`)
  }
  if (reader.pos !== end) throw new Error(`a field overruns ${schema.name}`)
}

function skipValue(reader: BinaryReader, wireType: WireType): void {
  if (wireType === WireType.Varint) reader.uint32()
  else reader.skip(wireType)
}

function wireTypeOf({ message, scalar }: DescField): WireType {
  const { STRING, BYTES, DOUBLE, FIXED64, SFIXED64, FLOAT, FIXED32, SFIXED32 } = ScalarType
  if (message || scalar === STRING || scalar === BYTES) return WireType.LengthDelimited
  if (scalar === DOUBLE || scalar === FIXED64 || scalar === SFIXED64) return WireType.Bit64
  if (scalar === FLOAT || scalar === FIXED32 || scalar === SFIXED32) return WireType.Bit32
  return WireType.Varint
}
