import { AnnealError, DecodeError, messageOf } from '../../core/errors.ts'
import { hasLargeValue, isLargeValue } from '../versions/object-codec.ts'
import { lacksValue, type Version, type Versions } from '../versions/version.ts'
import { sameDot } from '../versions/version-vector.ts'
import { DamagedRowError, type DamageList, throwIfTransient } from './damage.ts'
import type { Database } from './database.ts'
import { type ObjectKey, parseObjectKey, parseValueRowKey, valueRowKey } from './keys.ts'
import { decodeRow, decodeRowLazily, decodeSealed, type Row } from './row-codec.ts'
import type { IntactVersions, StoredRow } from './row-operations.ts'
import type { FoundRow, Slice, StagedRows } from './staged-rows.ts'

/** `row` is null if it is damaged. */
export interface ScannedRow {
  readonly key: ObjectKey
  readonly row: Row | null
}

export interface RowForChange {
  readonly stored: StoredRow
  readonly current: Row | null
  readonly intact: IntactVersions | null
}

export interface RowReaderOptions {
  readonly database: Database
  readonly staged: StagedRows
  readonly damage: DamageList
  /** Called once for a damaged row, and once for each damaged value. */
  readonly onDamage: (key: ObjectKey, reason: string) => void
  /** A row that was considered damaged is readable again. */
  readonly onReadable: (key: ObjectKey) => void
}

/** Reads object rows, staged changes included, and verifies their checksums. */
export class RowReader {
  readonly #options: RowReaderOptions

  constructor(options: RowReaderOptions) {
    this.#options = options
  }

  /** Errors: DamagedRowError if the row or one of its large values is damaged. */
  read(key: ObjectKey): Row | null {
    const damage = this.#options.damage.get(key.id)
    if (damage !== undefined && damage !== 'row') {
      throw new DamagedRowError('a large value is damaged')
    }
    return this.readStagedOrRow(key)
  }

  /** Like `read`, but ignores damaged large values. */
  readStagedOrRow(key: ObjectKey): Row | null {
    const staged = this.#options.staged.get(key.id)
    return staged === undefined ? this.#readRow(key) : staged.row
  }

  /** Reads the row for a mutation. `current` is null if any part of it is damaged. */
  readForChange(key: ObjectKey): RowForChange {
    try {
      const stored = this.readStagedOrRow(key)
      const lost = stored === null ? [] : this.#damagedValues(key, stored)
      if (stored === null || lost.length === 0) return { stored, current: stored, intact: null }
      const versions = stored.versions.filter((version) => !lost.includes(version))
      const filled = this.withValues(key, versions)
      return { stored: 'damaged', current: null, intact: { versions: filled, lost } }
    } catch (thrown) {
      if (!(thrown instanceof DamagedRowError)) throw thrown
      return { stored: 'damaged', current: null, intact: null }
    }
  }

  withValues(key: ObjectKey, versions: Versions): Versions {
    return versions.map((version) =>
      lacksValue(version) ? { ...version, value: this.#readValue(key, version) } : version
    )
  }

  #readValue(key: ObjectKey, version: Version): Buffer {
    try {
      return this.#valueOf(key, version)
    } catch (thrown) {
      throwIfTransient(thrown)
      if (!hasLargeValue(this.readStagedOrRow(key)?.versions ?? [], version.dot)) {
        throw new AnnealError('internal', 'cannot read the value of a superseded version')
      }
      throw this.#damaged(key, thrown, this.#options.damage.addValue(key.id, version.dot))
    }
  }

  decodeSlice(found: Slice<FoundRow>, isWanted?: (rowKey: Buffer) => boolean): Slice<ScannedRow> {
    const { damage } = this.#options
    const rows: ScannedRow[] = []
    for (const [rowKey, bytes] of found.rows) {
      if (isWanted?.(rowKey) === false) continue
      const key = parseObjectKey(rowKey)
      const needsRead = bytes === null || (!damage.isEmpty && damage.get(key.id) !== undefined)
      try {
        const row = needsRead ? this.read(key) : this.#decode(key, bytes)
        if (row !== null) rows.push({ key, row })
      } catch (thrown) {
        if (!(thrown instanceof DamagedRowError)) throw thrown
        rows.push({ key, row: null })
      }
    }
    return { rows, next: found.next }
  }

  /** Whether no row refers to this large value. A damaged row might. */
  isStrayValue(rowKey: Buffer): boolean {
    try {
      const key = parseValueRowKey(rowKey)
      const versions = this.readStagedOrRow(key)?.versions ?? []
      return !versions.some((one) => isLargeValue(one) && valueRowKey(key, one.dot).equals(rowKey))
    } catch (thrown) {
      if (thrown instanceof DamagedRowError || thrown instanceof DecodeError) return false
      throw thrown
    }
  }

  #valueOf(key: ObjectKey, version: Version): Buffer {
    const rowKey = valueRowKey(key, version.dot)
    const bytes = this.#options.database.getSync(rowKey)
    if (bytes === undefined) throw new DecodeError('a large value is missing')
    const value = decodeSealed(rowKey, bytes)
    if (value.length !== version.size) throw new DecodeError('a value of another length')
    return value
  }

  /** Retries each value, because the error may have been transient. */
  #damagedValues(key: ObjectKey, row: Row): Versions {
    const { damage, onReadable } = this.#options
    const known = damage.get(key.id)
    if (known === undefined || known === 'row') return []
    const suspects = row.versions.filter(({ dot }) => known.some((one) => sameDot(one, dot)))
    const damaged = suspects.filter((version) => !this.#canBeRead(key, version))
    if (damaged.length < known.length) {
      damage.healed(key.id)
      for (const { dot } of damaged) damage.addValue(key.id, dot)
      onReadable(key)
    }
    return damaged
  }

  #canBeRead(key: ObjectKey, version: Version): boolean {
    try {
      this.#valueOf(key, version)
      return true
    } catch (thrown) {
      throwIfTransient(thrown)
      return false
    }
  }

  #readRow(key: ObjectKey): Row | null {
    const { damage, onReadable } = this.#options
    const row = this.#decode(key, null)
    if (damage.get(key.id) === 'row') {
      damage.healed(key.id)
      onReadable(key)
    }
    return row
  }

  /** Decodes the bytes that a scan has read, or else reads them. */
  #decode(key: ObjectKey, scanned: Buffer | null): Row | null {
    try {
      if (scanned !== null) return decodeRowLazily(key.row, scanned)
      const bytes = this.#options.database.getSync(key.row)
      return bytes === undefined ? null : decodeRow(key.row, bytes)
    } catch (thrown) {
      throwIfTransient(thrown)
      throw this.#damaged(key, thrown, this.#options.damage.addRow(key.id))
    }
  }

  #damaged(key: ObjectKey, thrown: unknown, isNew: boolean): DamagedRowError {
    const reason = messageOf(thrown)
    if (isNew) this.#options.onDamage(key, reason)
    return new DamagedRowError(reason)
  }
}
