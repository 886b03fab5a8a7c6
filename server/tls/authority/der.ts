// The few types of ASN.1 that a certificate needs, in DER (ITU-T X.690). This file only writes.

/** A value with a tag and its content, which must be below 64 KiB. */
export function tagged(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts)
  const { length } = content
  const lengthBytes = length < 0x100 ? [length] : [length >> 8, length & 0xff]
  const head = length < 0x80 ? lengthBytes : [0x80 | lengthBytes.length, ...lengthBytes]
  return Buffer.concat([Buffer.of(tag, ...head), content])
}

export const sequence = (...items: readonly Uint8Array[]): Buffer => tagged(0x30, ...items)
export const set = (item: Uint8Array): Buffer => tagged(0x31, item)
export const octets = (bytes: Uint8Array): Buffer => tagged(0x04, bytes)
export const text = (value: string): Buffer => tagged(0x0c, Buffer.from(value))
export const booleanTrue = tagged(0x01, Buffer.of(0xff))

/** The bytes are big-endian and as few as possible, with the top bit clear. */
export const integer = (bytes: Uint8Array): Buffer => tagged(0x02, bytes)

export function bits(bytes: Uint8Array, unusedBits = 0): Buffer {
  return tagged(0x03, Buffer.of(unusedBits), bytes)
}

/** An object identifier such as `2.5.4.3`, with arcs below 16,384. */
export function objectId(dotted: string): Buffer {
  const [first = 0, second = 0, ...rest] = dotted.split('.').map(Number)
  const arcs = rest.flatMap((arc) => (arc < 0x80 ? [arc] : [0x80 | (arc >> 7), arc & 0x7f]))
  return tagged(0x06, Buffer.of(first * 40 + second, ...arcs))
}

/** RFC 5280 asks for two digits of the year until 2049, and four from then on. */
export function time(ms: number): Buffer {
  const digits = `${new Date(ms).toISOString().replace(/\D/g, '').slice(0, 14)}Z`
  return digits < '2050'
    ? tagged(0x17, Buffer.from(digits.slice(2)))
    : tagged(0x18, Buffer.from(digits))
}
