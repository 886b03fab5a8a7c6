import { AnnealError, messageOf } from '../../core/errors.ts'
import { getUnlessEmpty } from '../../core/maps.ts'
import { type Dot, includesDot } from '../versions/version-vector.ts'

/** The whole row, or the large values with these dots. */
export type Damage = 'row' | readonly Dot[]

export class DamagedRowError extends Error {
  override readonly name = 'DamagedRowError'
}

/** Returns null instead of throwing a DamagedRowError. The store has reported the damage already. */
export function unlessDamaged<T>(read: () => T): T | null {
  try {
    return read()
  } catch (thrown) {
    if (thrown instanceof DamagedRowError) return null
    throw thrown
  }
}

/** The innermost cause of an error. LevelDB tells its failures apart only by the message of that cause. */
export function rootCause(thrown: unknown): unknown {
  return thrown instanceof Error && thrown.cause instanceof Error ? rootCause(thrown.cause) : thrown
}

export function rootMessage(thrown: unknown): string {
  return messageOf(rootCause(thrown))
}

const matches = (pattern: RegExp) => (thrown: unknown) => pattern.test(rootMessage(thrown))

/** The process ran out of file descriptors or memory. A retry may succeed. */
export const isTransient = matches(
  /IO error: .*(Too many open files|Cannot allocate memory)|^E[MN]FILE/
)

/** A compaction or a value file ran out of space. The database then refuses all writes until it is reopened. */
export const hasMetFullDisk = matches(/IO error: .*\.ldb: No space left|^ENOSPC/)

/** Files of the database are damaged, so it cannot be used any more. LevelDB reports a table of zero bytes as an invalid argument. */
export const areFilesDamaged = matches(
  /corrupt|IO error: .*(No such file|\.ldb: Invalid argument)/i
)

/** Blocks or whole files are unreadable. */
export function isDamage(thrown: unknown): boolean {
  return /corrupt|IO error|\.ldb: /i.test(rootMessage(thrown)) && !isTransient(thrown)
}

/** Throws `overloaded` for a transient error. Call it before treating an unreadable row as lost. */
export function throwIfTransient(thrown: unknown): void {
  if (!isTransient(thrown)) return
  const message = `the database cannot open its files now: ${rootMessage(thrown)}`
  throw new AnnealError('overloaded', message, {}, thrown)
}

const keysMax = 65_536

/** Lists the known damage by row id, so that it is reported once. If an entry is evicted, the next read finds it again. */
export class DamageList {
  readonly #keys = new Map<string, Damage>()

  get isEmpty(): boolean {
    return this.#keys.size === 0
  }

  get(id: string): Damage | undefined {
    return getUnlessEmpty(this.#keys, id)
  }

  hasIn(from: string, to: string): boolean {
    return this.#keys.keys().some((id) => id >= from && id < to)
  }

  /** Returns whether the damage is new. */
  addRow(id: string): boolean {
    if (this.#keys.get(id) === 'row') return false
    this.#set(id, 'row')
    return true
  }

  addValue(id: string, dot: Dot): boolean {
    const known = this.#keys.get(id)
    // If its values are being read, the row itself is readable again.
    const dots = known === undefined || known === 'row' ? [] : known
    if (includesDot(dots, dot)) return false
    this.#set(id, [...dots, dot])
    return true
  }

  /** Returns ids round-robin, so that rows that cannot be healed do not starve the others. */
  take(countMax: number): string[] {
    const ids = [...this.#keys.keys()].slice(0, countMax)
    for (const id of ids) {
      const damage = this.#keys.get(id)
      this.#keys.delete(id)
      if (damage !== undefined) this.#keys.set(id, damage)
    }
    return ids
  }

  healed(id: string): void {
    this.#keys.delete(id)
  }

  #set(id: string, damage: Damage): void {
    this.#keys.set(id, damage)
    for (const oldest of this.#keys.keys()) {
      if (this.#keys.size <= keysMax) return
      this.#keys.delete(oldest)
    }
  }
}
