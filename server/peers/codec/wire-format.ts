import { ByteReader, type ByteWriter, varintLength } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'

// The part of the protobuf wire format that the hot path needs: varints, 64-bit and length-delimited fields. Like the
// generated code, the writers omit default values. See https://protobuf.dev/programming-guides/encoding/.

const varintType = 0
const fixed64Type = 1
const lengthDelimitedType = 2
const fixed32Type = 5

export function writeUint(writer: ByteWriter, field: number, value: number): void {
  if (value !== 0) writer.varint((field << 3) | varintType).varint(value)
}

export function writeBool(writer: ByteWriter, field: number, value: boolean): void {
  if (value) writer.varint((field << 3) | varintType).uint8(1)
}

export function writeBytes(writer: ByteWriter, field: number, value: Uint8Array): void {
  if (value.length > 0) writeMessage(writer, field, value)
}

export function writeString(writer: ByteWriter, field: number, value: string): void {
  if (value !== '') writer.varint((field << 3) | lengthDelimitedType).string(value)
}

const eightBytes = Buffer.alloc(8)

export function writeDouble(writer: ByteWriter, field: number, value: number): void {
  eightBytes.writeDoubleLE(value)
  if (!Object.is(value, 0)) writer.varint((field << 3) | fixed64Type).bytes(eightBytes)
}

export function writeFixed64(writer: ByteWriter, field: number, value: bigint): void {
  eightBytes.writeBigUInt64LE(value)
  if (value !== 0n) writer.varint((field << 3) | fixed64Type).bytes(eightBytes)
}

export function lengthOfUint(field: number, value: number): number {
  return value === 0 ? 0 : varintLength(field << 3) + varintLength(value)
}

export function lengthOfBool(field: number, value: boolean): number {
  return value ? varintLength(field << 3) + 1 : 0
}

export function lengthOfBytes(field: number, value: Uint8Array): number {
  return value.length === 0 ? 0 : lengthOfMessage(field, value.length)
}

export function lengthOfMessage(field: number, bytes: number): number {
  return varintLength(field << 3) + varintLength(bytes) + bytes
}

/** Writes a submessage even if it is empty, because its presence selects the case of a oneof. */
export function writeMessage(writer: ByteWriter, field: number, message: Uint8Array): void {
  writeMessageHead(writer, field, message.length)
  writer.bytes(message)
}

/** Writes the tag and the length of a submessage. */
export function writeMessageHead(writer: ByteWriter, field: number, bytes: number): void {
  writer.varint((field << 3) | lengthDelimitedType).varint(bytes)
}

/** Checks that a repeated field has room for one more entry, before the entry is decoded. Errors: DecodeError. */
export function withRoom<T>(entries: T[], entriesMax: number, what: string): T[] {
  if (entries.length < entriesMax) return entries
  throw new DecodeError(`a message has more than ${entriesMax} ${what}`)
}

/** Iterates over the fields of a message. It skips unread fields, so later releases can add fields. */
export class FieldReader {
  readonly #reader: ByteReader
  #type = 0
  #unread = false

  constructor(message: Uint8Array | ByteReader) {
    this.#reader = message instanceof ByteReader ? message : new ByteReader(message)
  }

  /** The bytes that have not been read. */
  get remaining(): number {
    return this.#reader.remaining
  }

  /** Returns the number of the next field, or 0 at the end. */
  next(): number {
    if (this.#unread) this.#skip()
    if (this.#reader.remaining === 0) return 0
    const tag = this.#reader.varint()
    this.#type = tag & 7
    this.#unread = true
    const field = Math.floor(tag / 8)
    if (field === 0) throw new DecodeError('a field has number 0')
    return field
  }

  uint(): number {
    this.#expect(varintType)
    return this.#reader.varint()
  }

  bool(): boolean {
    return this.uint() !== 0
  }

  /** Returns a view of the message's memory. */
  bytes(): Buffer {
    this.#expect(lengthDelimitedType)
    return this.#reader.lengthPrefixed()
  }

  /** Returns the eight bytes of a `fixed64` or a `double`. */
  fixed64(): Buffer {
    this.#expect(fixed64Type)
    return this.#reader.bytes(8)
  }

  string(): string {
    this.#expect(lengthDelimitedType)
    return this.#reader.string()
  }

  message(): FieldReader {
    this.#expect(lengthDelimitedType)
    return new FieldReader(this.#reader.prefixedPart())
  }

  #expect(type: number): void {
    if (this.#type !== type) throw new DecodeError(`expected wire type ${type}, got ${this.#type}`)
    this.#unread = false
  }

  #skip(): void {
    this.#unread = false
    if (this.#type === varintType) this.#reader.skipVarint()
    else if (this.#type === fixed64Type) this.#reader.bytes(8)
    else if (this.#type === lengthDelimitedType) this.#reader.lengthPrefixed()
    else if (this.#type === fixed32Type) this.#reader.bytes(4)
    else throw new DecodeError(`unknown wire type ${this.#type}`)
  }
}
