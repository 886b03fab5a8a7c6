import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { hash128 } from '../../core/hash.ts'
import { encodeDots } from '../versions/dots-codec.ts'
import { decodeObject, encodeObject } from '../versions/object-codec.ts'
import type { Version } from '../versions/version.ts'
import type { Dot } from '../versions/version-vector.ts'
import { kindRange, type ObjectKey, parseObjectKey, quarantinePrefix, rowAfter } from './keys.ts'
import type { Store } from './store.ts'
import type { SystemRowChange } from './system-rows.ts'

/**
 * Resurrected versions stay in quarantine until an operator restores or drops them.
 *
 *   q | id 16   ->   format 1 | since 6 | key of the object's row | reason | from | object of the one version, whole
 */
const format = 1

export interface Quarantined {
  /** 32 hexadecimal digits, the same on every node. */
  readonly id: string
  readonly key: ObjectKey
  /** `list` omits the value. */
  readonly version: Version
  readonly reason: string
  /** The node that held the version, or empty if unknown. */
  readonly from: string
  readonly sinceMs: number
}

export type ToQuarantine = Omit<Quarantined, 'id'>

function quarantineId(key: ObjectKey, dot: Dot): string {
  return hash128(key.row, encodeDots([dot])).toHex()
}

/** Stores the quarantined versions, and never evicts one. If a version does not fit, ingest refuses it and the sender retries. */
export class QuarantineStore {
  readonly #store: Store
  readonly #bytesMax: number
  readonly #sizes = new Map<string, number>()
  #bytes = 0
  #loaded = false

  constructor(store: Store, bytesMax: number) {
    this.#store = store
    this.#bytesMax = bytesMax
  }

  get count(): number {
    return this.#sizes.size
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Reads the sizes of all entries. Nothing fits until then. */
  async load(): Promise<void> {
    for await (const { key, content } of this.#store.systemRowsIn(allEntries)) {
      const id = key.subarray(1).toHex()
      this.#count(id, content?.length ?? 0)
      if (content === null) this.#dropDamaged(id)
    }
    this.#loaded = true
  }

  fits(key: ObjectKey, versions: readonly Version[]): boolean {
    const missing = versions.filter(({ dot }) => !this.#sizes.has(quarantineId(key, dot)))
    let bytes = this.#bytes
    for (const { size, causalContext } of missing)
      bytes += size + causalContext.size * 20 + key.row.length + 256
    return this.#loaded && (missing.length === 0 || bytes <= this.#bytesMax)
  }

  /** Returns the rows for new entries. The caller stages them in one batch with the object. */
  add(entries: readonly ToQuarantine[]): SystemRowChange[] {
    return entries.flatMap((entry) => {
      const id = quarantineId(entry.key, entry.version.dot)
      if (this.#sizes.has(id)) return []
      const content = encodeEntry(entry)
      this.#count(id, content.length)
      return [{ type: 'put', key: rowKeyOf(id), content }]
    })
  }

  /** Null if the entry is missing or damaged. */
  async get(id: string): Promise<Quarantined | null> {
    if (!idPattern.test(id)) return null
    const content = await this.#store.fetchSystemRow(rowKeyOf(id))
    return content === null ? null : decodeEntry(id, content)
  }

  /** Lists up to `limit` wanted entries after the id `after`, without their values. */
  async list(
    limit: number,
    after = '',
    isWanted = (_entry: Quarantined) => true
  ): Promise<readonly Quarantined[]> {
    const listed: Quarantined[] = []
    const from = idPattern.test(after) ? rowAfter(rowKeyOf(after)) : allEntries.from
    const rows = this.#store.systemRowsIn({ ...allEntries, from }, { limit })
    for await (const { key, content } of rows) {
      const id = key.subarray(1).toHex()
      const entry = content && decodeEntry(id, content)
      if (entry === null) this.#dropDamaged(id)
      else if (isWanted(entry))
        listed.push({ ...entry, version: { ...entry.version, value: null } })
      if (listed.length >= limit) break
    }
    return listed
  }

  /** Resolves once the deletion is durable, with false if there was no such entry. */
  async drop(id: string): Promise<boolean> {
    const size = this.#sizes.get(id)
    if (size === undefined) return false
    this.#sizes.delete(id)
    this.#bytes -= size
    await this.#store.changeSystemRows([{ type: 'del', key: rowKeyOf(id) }])
    return true
  }

  /** Deletes a damaged entry, which an operator could neither see nor restore. */
  #dropDamaged(id: string): void {
    void this.drop(id).catch(() => {})
  }

  #count(id: string, size: number): void {
    this.#bytes += size - (this.#sizes.get(id) ?? 0)
    this.#sizes.set(id, size)
  }
}

const allEntries = kindRange(quarantinePrefix)
const idPattern = /^[0-9a-f]{32}$/

function rowKeyOf(id: string): Buffer {
  return Buffer.concat([Buffer.of(quarantinePrefix), Buffer.from(id, 'hex')])
}

function encodeEntry({ key, version, reason, from, sinceMs }: ToQuarantine): Buffer {
  return new ByteWriter(256 + version.size)
    .uint8(format)
    .uint48(sinceMs)
    .lengthPrefixed(key.row)
    .string(reason)
    .string(from)
    .bytes(encodeObject([version], 'whole'))
    .finish()
}

function decodeEntry(id: string, content: Buffer): Quarantined {
  const reader = new ByteReader(content)
  reader.expectFormat('quarantine', format)
  const sinceMs = reader.uint48()
  const key = parseObjectKey(Buffer.from(reader.lengthPrefixed()))
  const reason = reader.string()
  const from = reader.string()
  const [version] = decodeObject(reader.bytes(reader.remaining))
  checkInput(version !== undefined, 'a quarantine entry has no version')
  return { id, key, version, reason, from, sinceMs }
}
