import { assert } from '../core/assert.ts'
import { ByteWriter, toHex } from '../core/bytes.ts'
import { hash64 } from '../core/hash.ts'
import { claimPartitions } from './claim/claim-partitions.ts'
import type { Member } from './member.ts'
import { preferenceLists } from './preference-lists.ts'
import { partitionsMax } from './token.ts'

/** The number of replicas of each key, in total or per region. */
export type Replication = { readonly n: number } | { readonly regions: ReadonlyMap<string, number> }

export interface RingOptions {
  /** A power of two up to 65536, fixed for the life of a cluster. */
  readonly partitions: number
  readonly replication: Replication
}

/** An immutable assignment of partitions to members. */
export interface Ring {
  /** A digest of the ring's inputs: equal epochs mean equal rings. */
  readonly epoch: string
  readonly partitions: number
  /** The first replica of each partition; empty if no member can hold data. */
  readonly owners: readonly string[]
  /** Sorted. */
  readonly memberIds: readonly string[]
  /** The owner first. Shorter than the replication factor if there are too few members. */
  replicas(partition: number): readonly string[]
  /** All members: the replicas, then the fallbacks in order. */
  preferenceList(partition: number): readonly string[]
}

/**
 * Computes the ring from all member records, including removed ones. Each region claims all partitions separately, so a
 * change in one region moves nothing in another. Returns `previous` if the inputs are unchanged.
 */
export function buildRing(
  members: Iterable<Member>,
  options: RingOptions,
  previous: Ring | null = null
): Ring {
  const { partitions, replication } = options
  const isPowerOfTwo = partitions >= 1 && Math.log2(partitions) % 1 === 0
  assert(isPowerOfTwo && partitions <= partitionsMax, 'the number of partitions is a power of two')
  const history = [...members]
    .filter((member) => isInRing(member) || wasInRing(member))
    .sort((a, b) => (a.id < b.id ? -1 : 1))
  const epoch = epochOf(history, options)
  if (previous?.epoch === epoch) return previous
  const memberIds = history.filter(isInRing).map(({ id }) => id)
  const rings = quotasOf(replication).map(({ region, copies }) => {
    const local = region === null ? history : history.filter((member) => member.region === region)
    assert(Number.isSafeInteger(copies) && copies >= 1, 'there is at least one replica')
    const present = local.filter(isInRing)
    const weights = new Map(present.map(({ id, weight }) => [id, weight]))
    return { copies, weights, lists: preferenceLists(claimPartitions(local, partitions), present) }
  })
  const preferences = preferencesOf(rings, memberIds, partitions)
  return {
    epoch,
    partitions,
    owners: preferences.flatMap(({ replicas }) => replicas.slice(0, 1)),
    memberIds,
    replicas: (partition) => preferences[partition]?.replicas ?? [],
    preferenceList: (partition) => preferences[partition]?.all ?? memberIds
  }
}

function isInRing({ state }: Member): boolean {
  return state === 'normal' || state === 'leaving'
}

function wasInRing({ state, joinedAt, removedAt }: Member): boolean {
  return state === 'removed' && removedAt > joinedAt
}

/** A null region stands for the whole cluster. */
function quotasOf(replication: Replication): { region: string | null; copies: number }[] {
  if ('n' in replication) return [{ region: null, copies: replication.n }]
  return [...replication.regions]
    .map(([region, copies]) => ({ region, copies }))
    .sort((a, b) => (a.region < b.region ? -1 : 1))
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
function epochOf(history: readonly Member[], { partitions, replication }: RingOptions): string {
  const quotas = quotasOf(replication)
  const writer = new ByteWriter().uint8(claimVersion).varint(partitions).varint(quotas.length)
  for (const { region, copies } of quotas) {
    writer.uint8(region === null ? 0 : 1).string(region ?? '')
    writer.varint(copies)
  }
  for (const { id, zone, region, weight, joinedAt, removedAt } of history) {
    const known = quotas.find((quota) => quota.region === null || quota.region === region)
    // A member outside all regions holds no data, so only its presence matters.
    if (known === undefined && removedAt > 0) continue
    writer.string(id).uint8(known === undefined ? 0 : 1)
    if (known === undefined) continue
    writer.string(known.region ?? '').string(zone)
    writer.varint(weight).varint(joinedAt).varint(removedAt)
  }
  return toHex(hash64(writer.finish()))
}
