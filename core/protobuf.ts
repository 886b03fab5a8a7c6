import { type DescMessage, fromBinary, type MessageShape } from '@bufbuild/protobuf'
import { DecodeError, messageOf } from './errors.ts'

/** The fields of a generated message as read-only data, without the library's bookkeeping. */
export type Plain<T> = T extends Uint8Array | string | number | bigint | boolean | undefined
  ? T
  : T extends readonly (infer Element)[]
    ? readonly Plain<Element>[]
    : { readonly [Name in keyof T as Exclude<Name, '$typeName' | '$unknown'>]: Plain<T[Name]> }

/**
 * Decodes a message without its unknown fields. Its `bytes` fields share memory with the input. Only the size of the input
 * bounds the memory of the result: see `messageBytesMax`.
 *
 * Errors: DecodeError.
 */
export function decodeMessage<Schema extends DescMessage>(
  schema: Schema,
  bytes: Uint8Array
): MessageShape<Schema> {
  try {
    return fromBinary(schema, bytes, { readUnknownFields: false })
  } catch (thrown) {
    throw new DecodeError(`invalid ${schema.name} message: ${messageOf(thrown)}`)
  }
}
