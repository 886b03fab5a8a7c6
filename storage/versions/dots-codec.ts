import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { siblingsCeiling } from '../../core/limits.ts'
import { type Dot, decodeDot, encodeDot } from './version-vector.ts'

/** Encodes the dots of one key for a peer message. */
export function encodeDots(dots: readonly Dot[]): Buffer {
  const writer = new ByteWriter(dots.length * 24)
  for (const dot of dots) encodeDot(writer, dot)
  return writer.finish()
}

export function decodeDots(bytes: Uint8Array): Dot[] {
  const reader = new ByteReader(bytes)
  const dots: Dot[] = []
  while (reader.remaining > 0) {
    checkInput(dots.length < siblingsCeiling, 'more dots than a key has versions')
    dots.push(decodeDot(reader))
  }
  return dots
}
