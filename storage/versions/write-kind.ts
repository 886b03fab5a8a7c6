import { merge } from './merge.ts'
import { type ConflictMode, hasDot, type Versions } from './version.ts'
import { type Write, withoutStamp } from './write.ts'

/**
 * The kinds of writes that a nearly full disk tells apart. It refuses a `value`. It accepts a `delete`, and a `move`,
 * which is a value that a membership change needs on this replica, because both lead to free space.
 */
export type WriteKind = 'value' | 'move' | 'delete'

export function kindOfWrite(given: Write): WriteKind {
  const write = withoutStamp(given)
  const isDelete = write.kind === 'delete' || (write.kind === 'patch' && write.deletesDocument)
  return isDelete ? 'delete' : 'value'
}

export function kindOfObject(versions: Versions): WriteKind {
  return versions.every(({ tombstone }) => tombstone) ? 'delete' : 'value'
}

/** Returns the kind of write that a merge is. It counts as a value only if it adds one to the row. */
export function kindOfIngest(held: Versions, arriving: Versions, mode: ConflictMode): WriteKind {
  return kindOfObject(merge(held, arriving, mode).filter(({ dot }) => !hasDot(held, dot)))
}
