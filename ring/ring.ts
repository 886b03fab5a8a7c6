import { assert } from '../core/assert.ts'
import { ByteWriter } from '../core/bytes.ts'
import { hash64 } from '../core/hash.ts'
import { distinct, idsOf, mapById, splitBy } from '../core/lists.ts'
import { chooseFallbacks, smallRegionMembersMax } from './fallbacks.ts'
import { hasReached, includesMember, type Layout, layoutsSince, type Placement } from './layout.ts'
import type { Member } from './member.ts'
import { countedRegion, type Replication } from './replication.ts'

export interface RingOptions {
  /** A power of two up to 65536, fixed for the life of a cluster. */
  readonly partitions: number
  readonly replication: Replication
}

/** The placement of all partitions in one ring epoch. It is immutable. */
export interface Ring {
  /** The ring epoch, a digest of the ring's inputs. Equal epochs mean equal rings. */
  readonly epoch: string
  readonly partitions: number
  /** How far the newest layout has come. See `LayoutState`. */
  readonly phase: 'filling' | 'joint' | 'handover' | 'settled'
  /** The layouts in which a request needs its quorum, the oldest first. */
  readonly inForce: readonly Placement[]
  /** The layout whose new replicas are being filled. It does not count for quorums yet. */
  readonly filling: Placement | null
  /** The numbers of replicas of the newest layout in force. */
  readonly replication: Replication
  /** The members of these layouts that were declared dead. The lists below omit them. */
  readonly dead: ReadonlySet<string>
  /** The first replica of each partition; empty if no member can hold data. */
  readonly owners: readonly string[]
  /** The sorted ids of the members, including the members of the layout that is being filled. */
  readonly memberIds: readonly string[]
  /** The replicas in all layouts in force, the owner first. Too few members give a shorter list. */
  replicas(partition: number): readonly string[]
  /** The further replicas in the layout that is being filled. They get writes, but do not count. */
  pending(partition: number): readonly string[]
  /** Whether the node is a replica or a pending one. */
  holds(partition: number, id: string): boolean
  /** Whether the cluster is too large for every member to work with every other. */
  readonly isLarge: boolean
  /**
   * The replicas, then the fallbacks on other hosts, then the fallbacks that share a host with a replica. Every member of
   * the layouts in force is a fallback, unless the cluster is large.
   */
  preferenceList(partition: number): readonly string[]
  /** The host of a member. A node outside the layouts is its own host. */
  readonly hostOf: (id: string) => string
  /** The region in which a member holds replicas. It is `unnamedRegion` unless replicas are counted by region. */
  readonly regionOf: (id: string) => string
}

/** Returns the numbers of all partitions, in ascending order. */
export function allPartitions({ partitions }: Pick<Ring, 'partitions'>): number[] {
  return Array.from({ length: partitions }, (_, partition) => partition)
}

/** The part of the cluster metadata that decides where the partitions are. */
export interface MembershipState {
  /** By id. Removed members stay, because their ids must not return. */
  readonly members: ReadonlyMap<string, Member>
  /** Sorted by `compareLayouts`. Empty on a node that belongs to no cluster. */
  readonly layouts: readonly Layout[]
}

/** Computes the ring from the layouts. Returns `previous` if the ring epoch is unchanged. */
export function ringOf(
  { members, layouts }: MembershipState,
  options: RingOptions,
  previous?: Ring
): Ring {
  if (layouts.length === 0) return previous ?? emptyRing(options)
  const current = layoutsSince(layouts, 'complete')
  const inForce = current.filter((layout) => hasReached(layout, 'inForce'))
  const newest = current.at(-1)
  const filling = newest?.state === 'announced' ? newest : null
  const active = filling === null ? inForce : [...inForce, filling]
  const named = new Set(active.flatMap((layout) => idsOf(layout.members)))
  const dead = new Set([...named].filter((id) => members.get(id)?.state === 'removed').sort())
  const phase = phaseOf(inForce, filling)
  const writer = new ByteWriter().string(phase)
  for (const { id } of active) writer.string(id)
  for (const id of dead) writer.string(id)
  const epoch = hash64(writer.finish()).toHex()
  if (previous?.epoch === epoch) return previous
  const memberIds = [...named.difference(dead)].sort()
  const { partitions } = options
  return buildRing({ epoch, phase, dead, memberIds, partitions, inForce, filling })
}

/** The ring of a node without a cluster. No partition has a replica. */
function emptyRing({ partitions, replication }: RingOptions): Ring {
  const replicas = Array.from({ length: partitions }, () => [])
  return buildRing({
    epoch: '0'.repeat(16),
    phase: 'settled',
    dead: new Set(),
    memberIds: [],
    partitions,
    inForce: [{ members: [], replication, replicas }],
    filling: null
  })
}

function phaseOf(inForce: readonly Layout[], filling: Layout | null): Ring['phase'] {
  if (filling !== null) return 'filling'
  if (inForce.length > 1) return 'joint'
  return inForce[0]?.state === 'settled' ? 'settled' : 'handover'
}

/** The fields of a ring from which all others follow. */
type RingBasis = Pick<
  Ring,
  'epoch' | 'phase' | 'dead' | 'memberIds' | 'partitions' | 'inForce' | 'filling'
>

/** Computes the lists of replicas and fallbacks once, so that a request only looks them up. */
function buildRing({
  epoch,
  phase,
  dead,
  memberIds,
  partitions,
  inForce,
  filling
}: RingBasis): Ring {
  const newest = inForce.at(-1)
  assert(newest !== undefined, 'some layout is complete')
  const living = (ids: readonly string[]) => [...new Set(ids).difference(dead)]
  const replicas = Array.from({ length: partitions }, (_, partition) =>
    living(inForce.toReversed().flatMap((layout) => layout.replicas[partition] ?? []))
  )
  const pending = replicas.map((counted, partition) =>
    living(filling?.replicas[partition] ?? []).filter((id) => !counted.includes(id))
  )
  const fallbacks = living(inForce.flatMap((layout) => idsOf(layout.members)))
  // A newer layout's description of a member replaces an older one.
  const byId = mapById([...inForce, filling ?? newest].flatMap((layout) => layout.members))
  const hostOf = (id: string) => byId.get(id)?.host ?? id
  const zoneOf = (id: string) => byId.get(id)?.zone ?? ''
  const regionOf = (id: string) => countedRegion(newest.replication, byId.get(id))
  const regions = splitBy(fallbacks, regionOf)
  const isLarge = regions.some(({ length }) => length > smallRegionMembersMax)
  // In a large cluster, the partitions with the same replicas have the same few fallbacks.
  const listsByReplicas = new Map<string, readonly string[]>()
  const preferenceList = (partition: number): readonly string[] => {
    const first = replicas[partition] ?? []
    if (isLarge) {
      return listsByReplicas.getOrInsertComputed(first.join(), () => [
        ...first,
        ...regions.flatMap((ids) => chooseFallbacks(ids, first, hostOf, zoneOf))
      ])
    }
    const taken = new Set(first.map(hostOf))
    const others = rotate(fallbacks, partition)
    return distinct([...first, ...others.filter((id) => !taken.has(hostOf(id))), ...others])
  }
  return {
    epoch,
    phase,
    dead,
    memberIds,
    partitions,
    inForce,
    filling,
    isLarge,
    replication: newest.replication,
    owners: replicas.flatMap((ids) => ids.slice(0, 1)),
    replicas: (partition) => replicas[partition] ?? [],
    pending: (partition) => pending[partition] ?? [],
    holds: (partition, id) =>
      replicas[partition]?.includes(id) === true || pending[partition]?.includes(id) === true,
    preferenceList,
    hostOf,
    regionOf
  }
}

/** 2^32 divided by the golden ratio. Its multiples scatter consecutive numbers evenly (Knuth's multiplicative hash). */
const goldenMultiplier = 0x9e3779b1

/** Starts the list at a position that depends on the partition, so that all entries come first equally often. */
export function rotate<T>(list: readonly T[], partition: number): T[] {
  const highBits = Math.imul(partition + 1, goldenMultiplier) >>> 16
  return rotateBy(list, highBits)
}

/** Moves the first `places` entries to the end. `places` may exceed the length. */
export function rotateBy<T>(list: readonly T[], places: number): T[] {
  const first = places % list.length
  return [...list.slice(first), ...list.slice(0, first)]
}

/** The layout that the ring is moving to, or its only one. */
export function targetOf({ filling, inForce }: Ring): Placement {
  const target = filling ?? inForce.at(-1)
  assert(target !== undefined, 'some layout is in force')
  return target
}

/** Whether the layouts that count, or the one being filled, give the partition different replicas. */
export function isMoving(ring: Ring, partition: number): boolean {
  const wanted = targetOf(ring).replicas[partition] ?? []
  return ring.inForce.some(({ replicas }) => {
    const ids = replicas[partition] ?? []
    return ids.length !== wanted.length || ids.some((id) => !wanted.includes(id))
  })
}

/**
 * Returns a member as the layouts describe it. Its own record says only what it would like to be, and whether it still
 * has rows to hand over (`normal`) or not (`left`).
 */
export function memberIn(ring: Ring, layouts: readonly Layout[], record: Member): Member {
  const { id, state } = record
  if (layouts.length === 0 || state === 'removed') return record
  const known = [...ring.inForce, targetOf(ring)].flatMap(({ members }) => members)
  const placed = { ...record, ...known.findLast((member) => member.id === id) }
  if (includesMember(targetOf(ring), id)) {
    const [oldest] = ring.inForce
    const isNew = oldest === undefined || !includesMember(oldest, id)
    return { ...placed, state: isNew ? 'joining' : 'normal' }
  }
  const mayHoldRows = ring.memberIds.includes(id) || state === 'normal'
  return mayHoldRows ? { ...placed, state: 'leaving' } : record
}
