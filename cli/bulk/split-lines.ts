/** Splits a stream at line feeds. A line above `bytesMax` is dropped as it arrives, and yields null. */
export async function* splitLines(
  chunks: AsyncIterable<Uint8Array>,
  bytesMax: number
): AsyncGenerator<Uint8Array | null> {
  let parts: Uint8Array[] = []
  let bytes = 0
  const append = (part: Uint8Array) => {
    bytes += part.length
    if (bytes > bytesMax) parts = []
    else parts.push(part)
  }
  const take = (): Uint8Array | null => {
    const line = bytes > bytesMax ? null : Buffer.concat(parts)
    parts = []
    bytes = 0
    return line
  }
  for await (const chunk of chunks) {
    let from = 0
    for (let end = chunk.indexOf(0x0a); end >= 0; end = chunk.indexOf(0x0a, from)) {
      append(chunk.subarray(from, end))
      from = end + 1
      yield take()
    }
    append(chunk.subarray(from))
  }
  if (bytes > 0) yield take()
}
