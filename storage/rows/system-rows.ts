import { latin1Of } from '../../core/bytes.ts'
import { messageOf } from '../../core/errors.ts'
import { DamageList, throwIfTransient } from './damage.ts'
import type { DatabaseOperation } from './database.ts'
import type { RowReadResult } from './disk-reads.ts'
import { decodeSealed, encodeSealed } from './row-codec.ts'
import type { RowLoader } from './row-loader.ts'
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

export interface SystemRowsOptions {
  readonly loader: RowLoader
  readonly staged: StagedRows
  readonly onDamage: (key: Buffer, reason: string) => void
}

/** Reads system rows from memory, staged changes included. Reports each damaged row once. */
export class SystemRows {
  readonly #options: SystemRowsOptions
  readonly #damage = new DamageList()

  constructor(options: SystemRowsOptions) {
    this.#options = options
  }

  /** Returns null if the row is missing or damaged. The row must be loaded. */
  read(key: Buffer): Buffer | null {
    const { staged, loader } = this.#options
    const id = latin1Of(key)
    const change = staged.get(id)
    if (change !== undefined) return change.content
    return this.#decode(key, loader.get(key, id).result)
  }

  decodeSlice({ rows, next }: Slice<FoundRow>): Slice<SystemRow> {
    const decoded: SystemRow[] = []
    for (const [key, found] of rows) {
      if (Buffer.isBuffer(found)) decoded.push({ key, content: this.#decode(key, found) })
      else if (found.content !== null) decoded.push({ key, content: found.content })
    }
    return { rows: decoded, next }
  }

  #decode(key: Buffer, result: RowReadResult): Buffer | null {
    try {
      if (result instanceof Error) throw result
      return result && decodeSealed(key, result)
    } catch (error) {
      throwIfTransient(error)
      const isNew = this.#damage.addRow(latin1Of(key))
      if (isNew) this.#options.onDamage(key, messageOf(error))
      return null
    }
  }

  stage(change: SystemRowChange): void {
    const id = latin1Of(change.key)
    const content = change.type === 'put' ? Buffer.from(change.content) : null
    this.#options.staged.add(id, { rowKey: change.key, row: null, content })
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
