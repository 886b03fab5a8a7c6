import { compareBytes } from '../core/bytes.ts'
import { hash64 } from '../core/hash.ts'
import { distinct, splitBy } from '../core/lists.ts'

/** A cluster is large if a region has more members than this. */
export const smallRegionMembersMax = 6
const fallbacksPerRegion = 3

/**
 * Chooses the few members of a region that may hold hints for these replicas in a large cluster. Rendezvous hashing on the
 * least replica gives the partitions of a group the same fallbacks, and keeps most of them when other members come and go.
 * A quorum counts hosts, so a host without a replica comes first, and a second fallback on one host comes last.
 * The fallbacks are in different zones if they can be, so that one is left when a zone with two replicas fails.
 */
export function chooseFallbacks(
  region: readonly string[],
  replicas: readonly string[],
  hostOf: (id: string) => string,
  zoneOf: (id: string) => string
): string[] {
  const [least] = replicas.filter((id) => region.includes(id)).sort()
  const ranked = region
    .map((id) => ({ id, score: hash64(Buffer.from(`${least} ${id}`)) }))
    .sort((a, b) => compareBytes(a.score, b.score))
    .flatMap(({ id }) => (replicas.includes(id) ? [] : id))
  const first = (ids: readonly string[]) => ids.slice(0, 1)
  const firstOfHosts = splitBy(ranked, hostOf).flatMap(first)
  const apart = firstOfHosts.filter((id) => !replicas.map(hostOf).includes(hostOf(id)))
  const firstOfZones = splitBy(apart, zoneOf).flatMap(first)
  return distinct([...firstOfZones, ...apart, ...firstOfHosts, ...ranked]).slice(
    0,
    fallbacksPerRegion
  )
}
