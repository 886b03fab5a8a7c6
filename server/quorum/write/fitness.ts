import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { KeyWrite } from './key-write.ts'

/** A `replica` stores the write in its row. A `fallback` is no replica of the key, and keeps the write as hints. */
export type CoordinatorRole = 'replica' | 'fallback'

export function roleFor(
  { replicasOf, selfId }: CoordinatorContext,
  key: ObjectKey
): CoordinatorRole {
  return replicasOf(key).includes(selfId) ? 'replica' : 'fallback'
}

/**
 * Whether this node's free space and standing permit it to coordinate the write. A replica that is not filled yet
 * coordinates nothing. A replica that is behind may hold deleted versions, so it must not return its object, or join it
 * for a patch. A fallback writes a patch as a delta, which needs no row.
 */
export function mayCoordinate(
  { accepts, standings, partitionOf }: CoordinatorContext,
  { key, change, returnObject }: KeyWrite
): boolean {
  if (!accepts(kindOfWrite(change)) || !standings.may('coordinate', key)) return false
  if (change.kind === 'patch' && standings.standingOf(partitionOf(key)) === 'outside') return true
  return !returnObject || standings.may('serve', key)
}

/** Whether this node has the role, may coordinate the write, and has a disk that keeps up. */
export function isFit(
  context: CoordinatorContext,
  write: KeyWrite,
  role: CoordinatorRole
): boolean {
  const hasRole = roleFor(context, write.key) === role
  return hasRole && context.store.hasRoom && mayCoordinate(context, write)
}
