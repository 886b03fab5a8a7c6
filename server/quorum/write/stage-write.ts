import { documentBytesMax } from '../../../core/limits.ts'
import { applyPatches } from '../../../storage/documents/apply-patches.ts'
import { isRemoval } from '../../../storage/documents/patch.ts'
import { applyStamped, applyWrite, checkHeads } from '../../../storage/versions/apply-write.ts'
import { contextOf } from '../../../storage/versions/version.ts'
import type { CreateVersion, StagedWrite } from '../../replica/local-replica.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { CoordinatorRole } from './fitness.ts'
import type { KeyWrite } from './key-write.ts'
import type { WriteRoute } from './route-write.ts'
import { rulesAtStart } from './rules-at-start.ts'
import { mayStoreStamped } from './stamps.ts'
import { cannotCoordinate, writeRefusal } from './write-errors.ts'

/** Creates the new version and stages it, in one batch with the hints that this node keeps. The rows must be loaded. */
export function stageWrite(
  context: CoordinatorContext,
  write: KeyWrite,
  { role, handoff }: WriteRoute
): StagedWrite {
  const { key } = write
  const { local, hints } = context
  const create = creatorOf(context, write, role)
  if (hints === null || handoff === null) return local.applyWrite(key, create)
  const { own, kept } = handoff
  if (role === 'fallback')
    return hints.applyWrite(key, create, own === null ? kept : [own, ...kept])
  return local.applyWrite(key, create, (versions) => hints.changes(kept, key, versions))
}

/** Chooses how the version is made: from a stamp, from a plain value, or from patches. */
function creatorOf(
  context: CoordinatorContext,
  write: KeyWrite,
  role: CoordinatorRole
): CreateVersion {
  const { store, config } = context
  const { key, change, confirmation = null } = write
  const rules = rulesAtStart(context, write)
  if (change.kind === 'stamped') {
    return (held) => {
      if (!mayStoreStamped(context, key, held.versions, change.stamp))
        throw cannotCoordinate(context.selfId)
      return applyStamped(key, held, change, store.dotGenerator, rules)
    }
  }
  if (change.kind !== 'patch')
    return (held) => applyWrite(key, held, change, store.dotGenerator, rules)
  const { group } = change
  if (role === 'fallback' && group.patches.some(({ operations }) => operations.some(isRemoval))) {
    const message =
      'no replica of the document is reachable, and a fallback cannot remove what it does not hold: nothing was written; retry when a replica is back'
    throw writeRefusal('quorum_unavailable', message)
  }
  const stateBytesMax = Math.min(documentBytesMax, config.limits.maxValueBytes)
  const patchRules = { isProven: rules.isProven, confirmation, stateBytesMax }
  return (held) => {
    checkHeads(contextOf(held.versions), change)
    return applyPatches(key, held, group, store.dotGenerator, rules, patchRules)
  }
}
