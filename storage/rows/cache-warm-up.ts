/**
 * A clean stop saves the keys of the row cache, and the next start reads their rows again (decision 0088). The list
 * holds no rows, so an outdated or foreign list costs only some lookups.
 *
 *   checksum 8 | (length | key of an object's row)*
 */
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { parseObjectKey } from './keys.ts'
import { decodeSealed, encodeSealed } from './row-codec.ts'
import type { Needs } from './row-loader.ts'
import type { Store } from './store.ts'

/** The list holds about 200,000 short keys. This bounds the work of a stop, whatever the size of the cache. */
export const cachedKeysBytesMax = 8 * 1024 * 1024
/** The checksum covers this name, so a list of another format fails it. */
const formatName = Buffer.from('cached keys 1')
/** An upper bound for the length before a key, and for its share of the checksum. */
const overheadBytes = 8
const inBackground: Needs = { row: true, isBackground: true }

/** Encodes as many of the first row keys as fit. They are sorted, so that the warm-up reads each block only once. */
export function encodeCachedKeys(rowKeys: Iterable<Buffer>): Buffer {
  const ids: string[] = []
  let bytes = 0
  for (const rowKey of rowKeys) {
    bytes += overheadBytes + rowKey.length
    if (bytes > cachedKeysBytesMax) break
    ids.push(rowKey.toString('latin1'))
  }
  const writer = new ByteWriter(bytes)
  for (const id of ids.sort()) writer.varint(id.length).latin1(id)
  return encodeSealed(formatName, writer.finish())
}

/**
 * Reads the rows of a list into the cache in steps, and yields the number of keys of each. A step occupies one thread
 * of the pool.
 *
 * Errors: DecodeError if the list is damaged; `overloaded` if the disk cannot keep up with the clients.
 */
export async function* warmUpCache(store: Store, list: Buffer): AsyncGenerator<number> {
  const reader = new ByteReader(decodeSealed(formatName, list))
  while (reader.remaining > 0) {
    const keys = []
    while (reader.remaining > 0 && keys.length < store.keysPerCall)
      keys.push(parseObjectKey(reader.bytes(reader.varint())))
    await Promise.all(keys.map((key) => store.withRows(key, inBackground, () => {})))
    yield keys.length
  }
}
