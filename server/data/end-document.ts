import type { ObjectKey } from '../../storage/rows/keys.ts'
import { bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import { isState, liveStates } from '../../storage/versions/lifetime.ts'
import { sameVersions } from '../../storage/versions/version.ts'
import { superseding } from '../../storage/versions/write.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { canReadAllCopies } from '../quorum/write/confirm-document.ts'
import { deleteWriteOf, type QuorumAccess } from './quorum-access.ts'

/**
 * Supersedes the states of a deleted or expired document with a plain tombstone, which is collected like any other. Only
 * the first replica does so, and only if no concurrent state can need them any more: the first read gives them to all
 * replicas, and the second finds any patch that was made before that.
 *
 * Errors: those of a read and a write.
 */
export async function endDocument(
  context: CoordinatorContext,
  quorum: QuorumAccess,
  key: ObjectKey
): Promise<void> {
  const { selfId, replicasOf, clock } = context
  if (replicasOf(key)[0] !== selfId || !canReadAllCopies(context, key)) return
  const nowMs = clock.agreedMs()
  const { versions } = await quorum.readStable(key, { r: 'all', sloppy: false })
  if (!versions.some(isState) || liveStates(versions, nowMs).length > 0) return
  const again = await quorum.readStable(key, { r: 'all', sloppy: false })
  if (!sameVersions(versions, again.versions) || !canReadAllCopies(context, key)) return
  const write = superseding({ ...deleteWriteOf(null), coversAllHeld: false }, versions)
  await quorum.coordinate(
    bucketNameOf(key.bucket),
    key,
    write,
    { sloppy: false },
    clock.monotonic()
  )
}
