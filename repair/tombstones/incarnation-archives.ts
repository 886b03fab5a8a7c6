import { asBuffer, latin1Bytes, latin1Of, ownBytes } from '../../core/bytes.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { type Incarnation, incarnationLength } from '../../storage/versions/version-vector.ts'

interface Archive {
  readonly id: Incarnation
  /** Level 1 lists incarnations. A higher level lists archives of the level below. */
  readonly level: number
  /** The level as one byte, then the ids. */
  readonly bytes: Buffer
}

export const archiveLevelMax = 8

/**
 * Immutable lists of settled incarnations, identified by their hash like Git's trees. In a report
 * table or a watermark, the id of an archive replaces all the entries that it lists, so neither
 * grows with restarts. See docs/internals/repair.md#watermarks.
 */
export class IncarnationArchives {
  readonly #byId = new Map<Incarnation, Archive>()
  /** The archives that list an id. There are several if a node with an old disk archived it again. */
  readonly #parents = new Map<Incarnation, readonly Archive[]>()
  readonly #complete = new Set<Incarnation>()
  readonly #save: (bytes: Buffer) => void

  constructor(save: (bytes: Buffer) => void) {
    this.#save = save
  }

  /** Stores an encoded archive and returns its id. Errors: DecodeError. */
  add(encoded: Uint8Array): Incarnation {
    const [level = 0] = encoded
    checkInput(
      level >= 1 && level <= archiveLevelMax && encoded.length % incarnationLength === 1,
      'malformed archive of incarnations'
    )
    const id = latin1Of(hash64(encoded))
    if (this.#byId.has(id)) return id
    const archive = { id, level, bytes: ownBytes(encoded) }
    const shared = [archive]
    this.#byId.set(id, archive)
    for (const entry of this.entriesOf(id)) {
      this.#parents.set(entry, this.#parents.get(entry)?.concat(archive) ?? shared)
    }
    this.#save(archive.bytes)
    return id
  }

  create(level: number, ids: readonly Incarnation[]): Incarnation {
    return this.add(Buffer.concat([Buffer.of(level), encodeIds(ids.toSorted())]))
  }

  /** Returns null unless the id names an archive that this node holds. */
  bytesOf(id: Incarnation): Buffer | null {
    return this.#byId.get(id)?.bytes ?? null
  }

  /** The ids that an archive lists; empty for any other id. */
  entriesOf(id: Incarnation): Incarnation[] {
    const bytes = this.bytesOf(id)
    return bytes === null ? [] : decodeIds(bytes.subarray(1))
  }

  /** Whether a table or watermark has an archive that contains the id, at any depth. */
  isArchivedIn(entries: ReadonlyMap<Incarnation, unknown>, id: Incarnation, level = 0): boolean {
    const parents = this.#parents.get(id)
    if (parents === undefined) return false
    for (const parent of parents) {
      if (parent.level <= level) continue
      if (entries.has(parent.id) || this.isArchivedIn(entries, parent.id, parent.level)) return true
    }
    return false
  }

  /** The archives that this node must fetch next to know everything in the given one. */
  missing(id: Incarnation, level: number): Incarnation[] {
    if (this.#byId.get(id)?.level !== level) return [id]
    if (level === 1 || this.#complete.has(id)) return []
    const missing = this.entriesOf(id).flatMap((entry) => this.missing(entry, level - 1))
    if (missing.length === 0) this.#complete.add(id)
    return missing
  }
}

export function encodeIds(ids: readonly Incarnation[]): Buffer {
  return latin1Bytes(ids.join(''))
}

/** Splits concatenated 8-byte ids. Errors: DecodeError. */
export function decodeIds(bytes: Uint8Array, countMax = Infinity): Incarnation[] {
  const length = bytes.length / incarnationLength
  if (!Number.isInteger(length) || length > countMax) {
    throw new DecodeError(`list of ids has an invalid length of ${bytes.length} bytes`)
  }
  return Array.from({ length }, (_, i) =>
    asBuffer(bytes).toString('latin1', i * incarnationLength, (i + 1) * incarnationLength)
  )
}
