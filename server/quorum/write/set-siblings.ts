/** Decides what a `set` writes. Import and restore use it to give a key the siblings that it had elsewhere. */
import { equalBytes } from '../../../core/bytes.ts'
import type { ConflictMode, Versions } from '../../../storage/versions/version.ts'
import type { Sibling } from '../../../storage/versions/write.ts'

/**
 * What happens if the key has a value.
 * - `replace`: the given siblings supersede it.
 * - `keep`: nothing is written.
 * - `add`: the given siblings join it, except those whose value the key already has.
 */
export type IfPresent = 'replace' | 'keep' | 'add'

export interface GivenSibling extends Omit<Sibling, 'expiresAtMs'> {
  /** The time of expiry, or 0 for never. Default: the bucket's TTL from now on. */
  readonly expiresAtMs?: number | undefined
  /** When it was first written. It only selects the winner for an `lww` bucket. */
  readonly timeMs?: number | undefined
}

export interface SetReply {
  /** `kept`: the key already had a value, or with `add` all of these. `expired`: every given sibling has expired. */
  readonly outcome: 'written' | 'kept' | 'expired'
  /** The number of new versions. Expired siblings and the losers in an `lww` bucket are left out. */
  readonly written: number
}

/** Drops the expired siblings, and for an `lww` bucket all but the latest. The order decides a tie. */
export function survivorsOf(
  given: readonly GivenSibling[],
  mode: ConflictMode,
  nowMs: number
): readonly GivenSibling[] {
  const live = given.filter(({ expiresAtMs }) => !expiresAtMs || expiresAtMs > nowMs)
  if (mode === 'siblings') return live
  return live.toSorted((a, b) => (a.timeMs ?? 0) - (b.timeMs ?? 0)).slice(-1)
}

/** The siblings to write to a key whose live versions are `held`. `add` skips a value that it has `copies` times. */
export function siblingsToWrite(
  given: readonly GivenSibling[],
  held: Versions,
  { ifPresent, copies = 1 }: { readonly ifPresent: IfPresent; readonly copies?: number | undefined }
): readonly GivenSibling[] {
  if (ifPresent === 'replace' || held.length === 0) return given
  if (ifPresent === 'keep') return []
  const copiesOf = (wanted: Uint8Array) =>
    held.filter(({ value }) => value !== null && equalBytes(value, wanted)).length
  return given.filter(({ value }) => copiesOf(value) < copies)
}
