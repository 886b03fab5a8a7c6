import { equalBytes } from '../../core/bytes.ts'
import type { Hint, HintStore } from '../../storage/hints/hint-store.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { kindOfObject } from '../../storage/versions/write-kind.ts'
import type { HintRouteOptions } from './hint-route.ts'

export interface RegionHintsOptions
  extends Pick<HintRouteOptions, 'replicasOf' | 'canTake' | 'isUp'> {
  readonly hints: HintStore
  /** Null for the nodes in this node's region. */
  readonly otherRegionOf: (id: string) => string | null
}

export interface HintClaim {
  /** The further targets whose hints are delivered with this one. */
  readonly companions: readonly string[]
  /** Releases the claim. Call it when all outcomes are known. */
  readonly release: () => void
}

const noClaim: HintClaim = { companions: [], release: () => {} }

/**
 * Sends each hinted row to another region only once. After a network partition, a node holds the same hint for each
 * replica there. The first pass that meets one of these hints delivers all of them, and the other passes skip them.
 */
export class RegionHints {
  readonly #options: RegionHintsOptions
  /** The hints that are on their way to another region, by target and key. */
  readonly #claimed = new Set<string>()

  constructor(options: RegionHintsOptions) {
    this.#options = options
  }

  /** Splits receivers into groups that share a message: the nodes of each other region, and single nodes of this one. */
  group(receivers: readonly string[]): string[][] {
    const { otherRegionOf } = this.#options
    return [...Map.groupBy(receivers, (id, index) => otherRegionOf(id) ?? index).values()]
  }

  /** The targets whose hints `isTakenAlong` and `claim` read. The caller loads them. */
  targetsRead({ target, key }: Hint): readonly string[] {
    const { replicasOf, otherRegionOf } = this.#options
    const region = otherRegionOf(target)
    if (region === null) return []
    return [target, ...replicasOf(key).filter((id) => otherRegionOf(id) === region)]
  }

  /** Whether another pass is delivering a hint that was just scanned, or has delivered it. */
  isTakenAlong({ target, key }: Hint): boolean {
    const { hints, otherRegionOf } = this.#options
    if (otherRegionOf(target) === null) return false
    return this.#claimed.has(claimOf(target, key)) || hints.get(target, key) === null
  }

  /** Claims a hint that goes to its own target in another region, and the equal hints for that region. */
  claim(hint: Hint, receivers: readonly string[]): HintClaim {
    const { hints, replicasOf, canTake, isUp, otherRegionOf } = this.#options
    const { target, key, objectHash } = hint
    const region = otherRegionOf(target)
    if (region === null || !receivers.includes(target)) return noClaim
    const kind = kindOfObject(hint.versions)
    const companions = replicasOf(key).filter((id) => {
      if (id === target || otherRegionOf(id) !== region) return false
      // After a network partition, the links return one by one. The target may reach a neighbour that this node cannot
      // reach yet.
      if (this.#claimed.has(claimOf(id, key)) || (isUp(id) && !canTake(id, kind))) return false
      const other = hints.get(id, key)
      return other !== null && equalBytes(other.objectHash, objectHash)
    })
    const claims = [target, ...companions].map((id) => claimOf(id, key))
    for (const claim of claims) this.#claimed.add(claim)
    const release = () => {
      for (const claim of claims) this.#claimed.delete(claim)
    }
    return { companions, release }
  }
}

function claimOf(target: string, key: ObjectKey): string {
  return `${target} ${key.id}`
}
