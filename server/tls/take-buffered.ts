import type { Readable } from 'node:stream'

/**
 * Takes all bytes that a paused stream has buffered, or null if it has none. `unshift` puts them back. If the peer has closed its
 * side, `readableEnded` is true from the next tick on.
 */
export function takeBuffered(stream: Readable): Buffer | null {
  const bytes: Buffer | null = stream.read(stream.readableLength)
  // A read of exactly the buffered bytes does not emit an `end` that has arrived already.
  stream.read(0)
  return bytes
}
