import { assert } from '../core/assert.ts'
import { ByteWriter, toHex } from '../core/bytes.ts'
import { hash64 } from '../core/hash.ts'
import { claimPartitions } from './claim/claim-partitions.ts'
import type { Claimant } from './claim/claimant.ts'
import type { Placement } from './layout.ts'
import type { Member } from './member.ts'
import { preferenceLists } from './preference-lists.ts'
import { quotasOf, type Replication } from './replication.ts'
import { partitionsMax } from './token.ts'

export interface RingOptions {
  /** A power of two up to 65536, fixed for the life of a cluster. */
  readonly partitions: number
  readonly replication: Replication
}

/** Where the partitions are in one epoch. Immutable. */
export interface Ring {
  /** A digest of the ring's inputs: equal epochs mean equal rings. */
  readonly epoch: string
  readonly partitions: number
  /** How far the newest layout has come. See `LayoutState`. */
  readonly phase: 'filling' | 'joint' | 'handover' | 'settled'
  /** The layouts in which a request needs its quorum, the oldest first. */
  readonly inForce: readonly Placement[]
  readonly filling: Placement | null
  /** That of the newest layout in force. */
  readonly replication: Replication
  /** The members of these layouts that were declared dead. No list below has them. */
  readonly dead: ReadonlySet<string>
  /** The first replica of each partition; empty if no member can hold data. */
  readonly owners: readonly string[]
  /** Sorted. Includes the members of the layout that is being filled. */
  readonly memberIds: readonly string[]
  /** The replicas in all layouts in force, the owner first. Too few members give a shorter list. */
  replicas(partition: number): readonly string[]
  /** The further replicas in the layout that is being filled. They get writes, but do not count. */
  pending(partition: number): readonly string[]
  /** Whether the node is a replica or a pending one. */
  holds(partition: number, id: string): boolean
  /** The members of the layouts in force: the replicas, then the fallbacks in order. */
  preferenceList(partition: number): readonly string[]
}

const noNodes: readonly string[] = []

/**
 * Computes the ring of the founders. Each region claims all partitions separately. Returns `previous` if the inputs are
 * unchanged.
 */
export function buildRing(
  records: Iterable<Member>,
  options: RingOptions,
  previous: Ring | null = null
): Ring {
  const { partitions, replication } = options
  const isPowerOfTwo = partitions >= 1 && Math.log2(partitions) % 1 === 0
  assert(isPowerOfTwo && partitions <= partitionsMax, 'the number of partitions is a power of two')
  const members = [...records]
    .filter(({ state }) => state === 'normal')
    .map(({ id, zone, region, weight }) => ({ id, zone, region, weight }))
    .sort((a, b) => (a.id < b.id ? -1 : 1))
  const epoch = epochOf(members, options)
  if (previous?.epoch === epoch) return previous
  const memberIds = members.map(({ id }) => id)
  const rings = quotasOf(replication).map(({ region, copies }) => {
    const local = region === null ? members : members.filter((member) => member.region === region)
    assert(Number.isSafeInteger(copies) && copies >= 1, 'there is at least one replica')
    const weights = new Map(local.map(({ id, weight }) => [id, weight]))
    return { copies, weights, lists: preferenceLists(claimPartitions(local, partitions), local) }
  })
  const preferences = preferencesOf(rings, memberIds, partitions)
  const replicas = preferences.map((preference) => preference.replicas)
  return {
    epoch,
    partitions,
    phase: 'settled',
    inForce: [{ members, replication, replicas }],
    filling: null,
    replication,
    dead: new Set(),
    owners: replicas.flatMap((ids) => ids.slice(0, 1)),
    memberIds,
    replicas: (partition) => replicas[partition] ?? [],
    pending: () => noNodes,
    holds: (partition, id) => replicas[partition]?.includes(id) === true,
    preferenceList: (partition) => preferences[partition]?.all ?? memberIds
  }
}

/** The preference lists of one region. The first `copies` of a list are replicas. */
interface RegionalRing {
  readonly copies: number
  readonly weights: ReadonlyMap<string, number>
  readonly lists: readonly (readonly string[])[]
}

/**
 * Joins the lists of all regions. The region whose candidate owns least for its weight goes first,
 * which spreads ownership over the regions without changing the set of replicas.
 */
function preferencesOf(rings: RegionalRing[], memberIds: readonly string[], partitions: number) {
  const owned = new Map<string, number>()
  return Array.from({ length: partitions }, (_, partition) => {
    const regions = rings.map(({ lists, copies, weights }) => {
      const list = lists[partition] ?? []
      const [candidate = ''] = list
      return { list, copies, load: (owned.get(candidate) ?? 0) / (weights.get(candidate) ?? 1) }
    })
    regions.sort((a, b) => a.load - b.load)
    const replicas = regions.flatMap(({ list, copies }) => list.slice(0, copies))
    const [owner = ''] = replicas
    owned.set(owner, (owned.get(owner) ?? 0) + 1)
    const fallbacks = regions.flatMap(({ list, copies }) => list.slice(copies))
    return { replicas, all: [...new Set([...replicas, ...fallbacks, ...memberIds])] }
  })
}

/** Raise this whenever the same records would give a different ring. */
const claimVersion = 1

/** Hashes only the ring's inputs, so a member's new address or version keeps the epoch. */
function epochOf(members: readonly Claimant[], { partitions, replication }: RingOptions): string {
  const quotas = quotasOf(replication)
  const writer = new ByteWriter().uint8(claimVersion).varint(partitions).varint(quotas.length)
  for (const { region, copies } of quotas) {
    writer.uint8(region === null ? 0 : 1).string(region ?? '')
    writer.varint(copies)
  }
  for (const { id, zone, region, weight } of members) {
    const known = quotas.find((quota) => quota.region === null || quota.region === region)
    // A member outside all regions holds no data, so only its presence matters.
    writer.string(id).uint8(known === undefined ? 0 : 1)
    if (known === undefined) continue
    writer.string(known.region ?? '').string(zone)
    // The zeros keep the epoch that earlier releases compute.
    writer.varint(weight).varint(0).varint(0)
  }
  return toHex(hash64(writer.finish()))
}
