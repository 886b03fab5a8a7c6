import { documentBytesMax } from '../../../core/limits.ts'
import { isAtOrBelow } from '../../../repair/tombstones/watermark-vector.ts'
import { applyPatches } from '../../../storage/documents/apply-patches.ts'
import { isRemoval } from '../../../storage/documents/patch.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import {
  applyStamped,
  applyWrite,
  checkHeads,
  type WriteRules
} from '../../../storage/versions/apply-write.ts'
import { isKnown } from '../../../storage/versions/merge.ts'
import type { WriteStamp } from '../../../storage/versions/stamp.ts'
import { contextOf, type Versions } from '../../../storage/versions/version.ts'
import { covers } from '../../../storage/versions/version-vector.ts'
import type { CreateVersion, StagedWrite } from '../../replica/local-replica.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { CoordinatorRole, KeyWrite, WriteResult } from './key-write.ts'
import type { BatchRouter, Turn } from './write-batches.ts'
import { cannotCoordinate, writeRefusal } from './write-errors.ts'
import { WriteReplication, type WriteRoute } from './write-replication.ts'

/**
 * A put on its coordinator, as in section 4.5 of the Dynamo paper. Its row is loaded, and it has the memory for the merged object.
 * `WriteCoordinator` adds forwarding and retries.
 */
export function startPut(
  context: CoordinatorContext,
  { write, room, outcome }: Turn<WriteResult>,
  router: BatchRouter,
  rules: Required<WriteRules>
): void {
  // 1. Find the N replicas of the key on the ring, and a fallback for each one that is down.
  const route = router.routeOf(write)

  // 2. Make the new version, and merge it into this node's copy.
  const staged = stageWrite(context, write, creatorOf(context, write, route.role, rules), route)

  // 3. Send the merged object to the other replicas.
  // 4. The client has its outcome when W nodes have stored it.
  new WriteReplication(context, write, route, staged, room.memory, outcome).start()
}

/** Creates the new version and stages it, in one batch with the hints that this node keeps. The rows must be loaded. */
function stageWrite(
  { local, hints }: CoordinatorContext,
  { key, change }: KeyWrite,
  create: CreateVersion,
  { role, handoff }: WriteRoute
): StagedWrite {
  if (hints === null || handoff === null) return local.applyWrite(key, change, create)
  const { own, kept } = handoff
  if (role === 'fallback')
    return hints.applyWrite(key, create, own === null ? kept : [own, ...kept])
  return local.applyWrite(key, change, create, (versions) => hints.changes(kept, key, versions))
}

/** Chooses how the version is made: from a stamp, from a plain value, or from patches. */
function creatorOf(
  context: CoordinatorContext,
  { key, change, confirmation = null }: KeyWrite,
  role: CoordinatorRole,
  rules: Required<WriteRules>
): CreateVersion {
  const { store, config, selfId } = context
  if (change.kind === 'stamped') {
    // A fallback cannot tell whether a stamp is still valid.
    if (role === 'fallback') throw cannotCoordinate(selfId)
    return (held) => {
      if (!mayStoreStamped(context, key, held.versions, change.stamp))
        throw cannotCoordinate(selfId)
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

/**
 * Whether a row may store a stamped write. Once a report covers the stamp, a proof may have passed it: an earlier attempt
 * may be deleted and collected, and this one would bring the value back.
 */
function mayStoreStamped(
  context: CoordinatorContext,
  key: ObjectKey,
  held: Versions,
  stamp: WriteStamp
): boolean {
  const { reports } = context.watermarks
  const reported = reports.vectorAt(reports.table, context.partitionOf(key))
  const known = contextOf(held)
  return (
    stamp.unseen.every((dot) => covers(known, dot)) &&
    stamp.versions.every(
      (one) => !isAtOrBelow(reported, one.dot) || isKnown(held, one, modeOf(key))
    )
  )
}
