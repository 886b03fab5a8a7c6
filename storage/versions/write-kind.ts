import type { ConflictMode, Versions } from './version.ts'
import { hasDot, merge } from './version.ts'

/** What a write asks of a disk. Deletes make room in the end, and are taken where there is none left for values. */
export type WriteKind = 'value' | 'delete'

/** Of what a client asks for. */
export function kindOfWrite({ value }: { readonly value: Uint8Array | null }): WriteKind {
  return value === null ? 'delete' : 'value'
}

/** Of an object that is stored as it is. */
export function kindOfObject(versions: Versions): WriteKind {
  return versions.every(({ tombstone }) => tombstone) ? 'delete' : 'value'
}

/** Of an object that is merged into what is held: a value where that would have to store one that it does not have yet. */
export function kindOfIngest(held: Versions, arriving: Versions, mode: ConflictMode): WriteKind {
  return kindOfObject(merge(held, arriving, mode).filter(({ dot }) => !hasDot(held, dot)))
}
