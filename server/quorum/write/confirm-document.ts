/** The read before a patch, by which a coordinator learns that its row is no old copy. See docs/internals/documents.md. */

import { logIfBug } from '../../../core/errors.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { isMetBy } from '../../../ring/quorum.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { Confirmation } from '../../../storage/documents/apply-patches.ts'
import { dueRound } from '../../../storage/documents/retirement.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { rowOnly } from '../../../storage/rows/row-loader.ts'
import { typeOf } from '../../../storage/rows/stored-bucket.ts'
import { expiredStates } from '../../../storage/versions/lifetime.ts'
import { contextOf, hasDot, type Versions } from '../../../storage/versions/version.ts'
import { isOfIncarnation } from '../../../storage/versions/version-vector.ts'
import { RequestDeadline } from '../../process/request-record.ts'
import { majorityWaitMs } from '../available-quorum.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { resolveQuorum } from '../quorum.ts'
import { mayHaveHints } from '../read/hint-holders.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import type { KeyWrite } from './key-write.ts'

/** The reads take at most this share of a patch's time. */
const waitShare = 0.25
/** A patch whose quorum needs no other node waits only this long, unless its row is crowded. */
const hastyWaitMs = 50
/** In a row with more versions, a majority is enough to make an expiry final. */
const uncrowdedMax = 32

/** Whether a read from all replicas finds every copy of the key: no hint and no former replica can hold another. */
export function canReadAllCopies(context: CoordinatorContext, key: ObjectKey): boolean {
  const { cluster, replicasOf, partitionOf, health } = context
  if (cluster.ring.phase !== 'settled' || !replicasOf(key).every(health.isWithinReach)) return false
  return !mayHaveHints(context, partitionOf(key), typeOf(key))
}

/**
 * Reads a document from this replica and another, and stores the result here. A due round or an expiry needs a second read,
 * from all replicas. Resolves with null if no other replica answers in time. The patch then becomes a delta.
 */
export async function confirmDocument(
  context: CoordinatorContext,
  reads: ReadCoordinator,
  write: KeyWrite
): Promise<Confirmation | null> {
  const { store, clock, local, watermarks, partitionOf } = context
  const { key } = write
  const { leftMs } = write.request.deadline
  const startedMs = clock.monotonic()
  using memory = context.memory.partOf(write.request.memory)
  let confirmation: Confirmation | null = null
  try {
    const loading = store.withRows(key, rowOnly, () => store.read(key)?.versions ?? [])
    const held = await withTimeLimit(context.deadlines, leftMs, Promise.resolve(loading))
    if (held === tooLate) return null
    const patienceMs = Math.ceil(patienceMsOf(context, write, held, leftMs))
    const deadline = new RequestDeadline(clock, startedMs, patienceMs, 'chosen')
    const read = async (r: QuorumSpec) => {
      const terms = { r, sloppy: false, atLeast: null }
      const { versions } = await reads.read(key, terms, { deadline, memory })
      if (!versions.every(({ dot }) => hasDot(held, dot))) await local.tryReceive(key, versions)
      return versions
    }
    const found = await read(witnessesOf(context, key, held))
    confirmation = { held, found, finalMs: 0, round: null }
    const finalMs = clock.agreedMs()
    const round = dueRound(found, (dot) => watermarks.atOrBelow(partitionOf(key), dot))
    if (round === null && expiredStates(found, finalMs).length === 0) return confirmation
    if (canReadAllCopies(context, key)) return { held, found: await read('all'), finalMs, round }
    if (found.length <= uncrowdedMax) return confirmation
    return { held, found: await read('quorum'), finalMs, round: null }
  } catch (thrown) {
    // A patch needs no confirmation, so a failed read must not fail it.
    logIfBug(context.log, thrown)
    return confirmation
  }
}

/**
 * The number of replicas to read. Two disks expose one that has gone back. If this node has forgotten its last write of the
 * key, any replica may have the only copy of it, so the read includes all that are near and within reach.
 */
function witnessesOf(
  { store, replicasOf, health, selfId, cluster }: CoordinatorContext,
  key: ObjectKey,
  held: Versions
): number {
  const replicas = replicasOf(key)
  const { dotGenerator } = store
  const hasWritten = contextOf(held)
    .keys()
    .some((actor) => isOfIncarnation(actor, dotGenerator.incarnation))
  const near =
    hasWritten && !dotGenerator.remembers(key)
      ? replicas.filter((id) => id === selfId || (health.isWithinReach(id) && !cluster.isFar(id)))
      : []
  return Math.max(Math.min(2, replicas.length), near.length)
}

function patienceMsOf(
  context: CoordinatorContext,
  { key, terms, request }: KeyWrite,
  held: Versions,
  leftMs: number
): number {
  const quorum = resolveQuorum(context, 'w', terms.w, context.partitionOf(key), terms.localRegion)
  const isHasty = held.length <= uncrowdedMax && isMetBy(quorum, (id) => id === context.selfId)
  const usualMs = terms.w === 'available' ? majorityWaitMs(request.deadline) : leftMs
  return Math.min(leftMs * waitShare, isHasty ? hastyWaitMs : usualMs)
}
