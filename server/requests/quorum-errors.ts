import { AnnealError, type ErrorDetails } from '../../core/errors.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { FullDisk } from '../peers/wire/frames.ts'
import { describeSpace, whatToDo } from '../process/full-disk.ts'
import {
  type CoordinatorContext,
  downAmong,
  quorumUnavailable,
  shortageCode
} from './coordinator-context.ts'
import { canBeMet, type Quorum, type QuorumNumbers } from './quorum.ts'

/** A write that too few replicas take. */
export interface WriteShortage {
  readonly kind: WriteKind
  readonly replicas: readonly string[]
  readonly quorum: Quorum
  /** Whether the replica has taken the write or may still do so, also through a fallback. */
  readonly counts: (replica: string) => boolean
  readonly numbers: QuorumNumbers
  /** False where it is certain that nothing was stored. */
  readonly mayBeStored: boolean
  /** Replicas that have refused this write for want of space, with what they said of it. */
  readonly refused: ReadonlyMap<string, ErrorDetails>
}

/**
 * Why a write fails that too few replicas take: `disk_full` where it would succeed if the full disks had room, otherwise
 * `quorum_unavailable`. Either names the replicas with full disks and those that are down, each with what to do about it.
 */
export function writeUnavailable(
  context: CoordinatorContext,
  shortage: WriteShortage
): AnnealError {
  const { replicas, quorum, counts, numbers, mayBeStored } = shortage
  const facts = mayBeStored ? numbers : { ...numbers, stored: false }
  const full = fullDisks(context, shortage)
  if (full.size === 0) return quorumUnavailable(context, 'write', replicas, facts)
  const down = downAmong(context, replicas)
  const disks = [...full].map(([id, disk]) =>
    disk === null ? id : `${id} (${describeSpace(disk)})`
  )
  const known = [...full.values()].filter((disk) => disk !== null)
  const acceptsDeletes = shortage.kind === 'value' && known.some((disk) => disk.acceptsDeletes)
  const reasons = [`nearly full disks: ${disks.join(', ')}`]
  if (down.length > 0) reasons.push(`down: ${down.join(', ')}`)
  const advice = down.length > 0 ? `start ${down.join(', ')}, or mind the disks: ` : ''
  const isForRoom = canBeMet(quorum, (id) => counts(id) || full.has(id))
  const [least] = known.sort((a, b) => a.freeBytes - b.freeBytes)
  return new AnnealError(
    isForRoom ? 'disk_full' : shortageCode(context),
    `the write needs ${numbers.needed} replicas, and ${numbers.answered} of ${numbers.asked} took it (${reasons.join('; ')}): ${advice}${whatToDo({ acceptsDeletes })}`,
    {
      ...facts,
      down,
      full: [...full.keys()],
      ...(least && { freeBytes: least.freeBytes, minFreeBytes: least.minFreeBytes })
    }
  )
}

/** Null for a replica that has not told how much is free. */
function fullDisks(
  { peers, selfId, accepts, fullDisk }: CoordinatorContext,
  { replicas, kind, refused }: WriteShortage
): ReadonlyMap<string, FullDisk | null> {
  const full = new Map<string, FullDisk | null>()
  for (const id of replicas) {
    const isSelf = id === selfId
    const told = isSelf ? fullDisk() : peers.fullDisk(id)
    const isFull = isSelf ? !accepts(kind) : peers.isUp(id) && !peers.accepts(id, kind)
    const said = refused.get(id)
    if (isFull || said !== undefined) full.set(id, told ?? spaceIn(said ?? {}, kind))
  }
  return full
}

/** From the refusal of a write, which comes before the next heartbeat. */
function spaceIn({ freeBytes, minFreeBytes }: ErrorDetails, kind: WriteKind): FullDisk | null {
  if (typeof freeBytes !== 'number' || typeof minFreeBytes !== 'number') return null
  return { freeBytes, minFreeBytes, acceptsDeletes: kind === 'value' }
}
