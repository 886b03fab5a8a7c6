import { messageOf } from '../../core/errors.ts'
import { DamageList, throwIfTransient } from './damage.ts'
import type { Database, DatabaseOperation } from './database.ts'
import { decodeSealed, encodeSealed } from './row-codec.ts'
import type { FoundRow, Slice, StagedRows } from './staged-rows.ts'

/** System rows are all rows but objects and their values: hints, indexes, marks, proofs. */
export type SystemRowChange =
  | { readonly type: 'put'; readonly key: Buffer; readonly content: Uint8Array }
  | { readonly type: 'del'; readonly key: Buffer }

export interface SystemRow {
  readonly key: Buffer
  /** Null if the row is damaged. */
  readonly content: Buffer | null
}

/** Reads system rows, staged changes included. Reports each damaged row once. */
export class SystemRows {
  readonly #database: Database
  readonly #staged: StagedRows
  readonly #onDamage: (key: Buffer, reason: string) => void
  readonly #damage = new DamageList()

  constructor(
    database: Database,
    staged: StagedRows,
    onDamage: (key: Buffer, reason: string) => void
  ) {
    this.#database = database
    this.#staged = staged
    this.#onDamage = onDamage
  }

  /** Returns null if the row is missing or damaged. `scanned` is the row's bytes, if a scan has read them. */
  read(key: Buffer, scanned: Buffer | null = null): Buffer | null {
    const id = key.toString('latin1')
    const staged = this.#staged.get(id)
    if (staged !== undefined) return staged.content
    try {
      const bytes = scanned ?? this.#database.getSync(key)
      return bytes === undefined ? null : decodeSealed(key, bytes)
    } catch (error) {
      throwIfTransient(error)
      if (this.#damage.addRow(id)) this.#onDamage(key, messageOf(error))
      return null
    }
  }

  decodeSlice({ rows, next }: Slice<FoundRow>): Slice<SystemRow> {
    const decoded = rows.flatMap(([key, bytes]) => {
      const content = this.read(key, bytes)
      return content === null && bytes === null ? [] : [{ key, content }]
    })
    return { rows: decoded, next }
  }

  stage(change: SystemRowChange): void {
    const id = change.key.toString('latin1')
    const content = change.type === 'put' ? Buffer.from(change.content) : null
    this.#staged.add(id, { rowKey: change.key, row: null, content })
    this.#damage.healed(id)
  }
}

export function systemRowOperation(change: SystemRowChange): DatabaseOperation {
  if (change.type === 'del') return change
  return { type: 'put', key: change.key, value: encodeSealed(change.key, change.content) }
}

export function deletionsOf(keys: readonly Buffer[]): SystemRowChange[] {
  return keys.map((key) => ({ type: 'del', key }))
}
