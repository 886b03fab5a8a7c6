import { latin1Bytes, latin1Of } from '../../core/bytes.ts'
import { hash64 } from '../../core/hash.ts'
import { kindRange } from './keys.ts'
import type { Store } from './store.ts'
import type { SystemRowChange } from './system-rows.ts'

const prefix = 0x6b
export const watermarkRows = kindRange(prefix)

const tableKey = Buffer.from('kt')
const nameBytes = 8
const noName = '00'.repeat(nameBytes)
const chunkPartitions = 256

/** Sets or clears the content of one partition in a list. A list's name has no zero byte. */
export interface ListChange<Content = Buffer | null> {
  readonly list: string
  readonly partition: number
  readonly content: Content
}

/** Damaged rows are omitted. Gossip and anti-entropy sessions restore their contents. */
export interface StoredWatermarks {
  readonly table: Buffer | null
  readonly archives: readonly Buffer[]
  readonly entries: readonly ListChange<Buffer>[]
}

/**
 * Stores reports, proofs and watermarks as opaque bytes. Most partitions share their content, so
 * each content is stored once, named by its hash, and lists map partitions to names.
 *
 *     kt                        the report table
 *     ka | name 8               an archive of incarnations
 *     kc | name 8               a content
 *     kl | list | 0 | chunk 2   the names for 256 partitions; zeros mean none
 */
export class WatermarkStore {
  readonly #store: Store
  readonly #partitions: number
  /** The names in each list row, by its key in Latin-1. */
  readonly #chunks = new Map<string, string[]>()
  readonly #contents = new Set<string>()
  readonly #archives = new Set<string>()

  constructor(store: Store, partitions: number) {
    this.#store = store
    this.#partitions = partitions
  }

  async load(): Promise<StoredWatermarks> {
    const archives: Buffer[] = []
    const contents = new Map<string, Buffer>()
    const entries: ListChange<Buffer>[] = []
    const range = { from: watermarkRows.from, to: tableKey }
    // Contents sort before the lists that refer to them.
    for await (const { key, content: row } of this.#store.systemRowsIn(range)) {
      if (row === null) {
        // The next start must not find the damaged row again.
        this.#write([{ type: 'del', key }])
        continue
      }
      const kind = key.toString('latin1', 0, 2)
      if (kind === 'ka') archives.push(row)
      if (kind === 'kc') contents.set(key.subarray(2).toHex(), row)
      if (kind !== 'kl') continue
      const list = key.toString('latin1', 2, key.length - 3)
      const first = key.readUInt16BE(key.length - 2) * chunkPartitions
      const names = row.toHex().match(/.{16}/g) ?? []
      this.#chunks.set(latin1Of(key), names)
      for (const [i, name] of names.entries()) {
        const content = contents.get(name)
        if (content !== undefined) entries.push({ list, partition: first + i, content })
      }
    }
    for (const name of contents.keys()) this.#contents.add(name)
    for (const archive of archives) this.#archives.add(hash64(archive).toHex())
    return { table: await this.#store.fetchSystemRow(tableKey), archives, entries }
  }

  saveTable(table: Uint8Array): void {
    this.#write([{ type: 'put', key: tableKey, content: table }])
  }

  saveArchive(content: Buffer): void {
    const name = hash64(content).toHex()
    if (!this.#archives.has(name)) this.#write([{ type: 'put', key: keyOf('ka', name), content }])
  }

  /** Writes the changes in one batch, and deletes the contents that no list refers to any more. */
  saveLists(changes: readonly ListChange[]): void {
    if (changes.length === 0) return
    const rows: SystemRowChange[] = []
    const hashed = new Map<Buffer | null, string>([[null, noName]])
    for (const { content } of changes) {
      if (content === null || hashed.has(content)) continue
      const name = hash64(content).toHex()
      hashed.set(content, name)
      if (!this.#contents.has(name)) rows.push({ type: 'put', key: keyOf('kc', name), content })
      this.#contents.add(name)
    }
    const length = Math.min(this.#partitions, chunkPartitions)
    for (const [id, group] of Map.groupBy(changes, chunkOf)) {
      const names = this.#chunks.get(id) ?? new Array<string>(length).fill(noName)
      for (const { partition, content } of group) {
        names[partition % chunkPartitions] = hashed.get(content) ?? noName
      }
      this.#chunks.set(id, names)
      const content = Buffer.from(names.join(''), 'hex')
      rows.push({ type: 'put', key: latin1Bytes(id), content })
    }
    const unused = new Set(this.#contents)
    for (const names of this.#chunks.values()) for (const name of names) unused.delete(name)
    for (const name of unused) {
      this.#contents.delete(name)
      rows.push({ type: 'del', key: keyOf('kc', name) })
    }
    this.#write(rows)
  }

  // A failed batch stops the node anyway. A change made while the store closes is lost, as in a crash.
  #write(rows: readonly SystemRowChange[]): void {
    const change = async () => this.#store.changeSystemRows(rows)
    change().catch(() => {})
  }
}

function keyOf(kind: 'ka' | 'kc', name: string): Buffer {
  return Buffer.concat([Buffer.from(kind), Buffer.from(name, 'hex')])
}

function chunkOf({ list, partition }: ListChange): string {
  const chunk = Math.floor(partition / chunkPartitions)
  return `kl${list}${String.fromCharCode(0, chunk >>> 8, chunk & 0xff)}`
}
