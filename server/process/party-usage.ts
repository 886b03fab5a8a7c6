import { mebi } from '../../core/limits.ts'

/** A client as far as a node can tell clients apart. A resource is shared first among groups, then among their addresses. */
export interface Party {
  /** The name of the access token, `openGroup` or `strangers`; or the id of a peer. */
  readonly group: string
  readonly address: string
}

export interface ShareRules {
  readonly limit: number
  /** How far the clients within their fair share may exceed the limit together. */
  readonly reserve: number
  /** Up to this total, a party that is strictly within its share is admitted whatever the others hold. Default: 0. */
  readonly ceiling?: number
  /** How long a hold may wait for its client before a smaller party may evict it. */
  readonly patienceMs: number
  /** The same for an eviction by its own party. */
  readonly ownPatienceMs: number
}

/** The part of a resource that one request or connection has. */
export interface Evictable {
  readonly party: Party
  readonly amount: number
  readonly waitsSinceMs: number
  evict(): void
}

/** Each of these amounts adds the patience once more, because a large transfer is costly to repeat. */
const amountPerPatience = 8 * mebi

interface GroupUsage {
  used: number
  readonly addresses: Map<string, AddressUsage>
}

interface AddressUsage {
  used: number
  /** The holds that wait for their client, the longest wait first. */
  readonly waiting: Set<Evictable>
}

/** Records how much of a `FairShare` each group and each of its addresses uses. It forgets a party that uses nothing. */
export class PartyUsage {
  readonly #rules: ShareRules
  readonly #groups = new Map<string, GroupUsage>()

  constructor(rules: ShareRules) {
    this.#rules = rules
  }

  /** Returns what the group of a party uses, and how much of that its address uses. */
  of(party: Party): { readonly byGroup: number; readonly byAddress: number } {
    const group = this.#groups.get(party.group)
    return { byGroup: group?.used ?? 0, byAddress: group?.addresses.get(party.address)?.used ?? 0 }
  }

  /** Records a change of a party's use, and returns its holds that wait for their client. */
  add(party: Party, change: number): Set<Evictable> {
    const group: GroupUsage = this.#groups.get(party.group) ?? {
      used: 0,
      addresses: new Map()
    }
    const address = group.addresses.get(party.address) ?? {
      used: 0,
      waiting: new Set<Evictable>()
    }
    group.used += change
    address.used += change
    if (address.used === 0) group.addresses.delete(party.address)
    else group.addresses.set(party.address, address)
    if (group.used === 0) this.#groups.delete(party.group)
    else this.#groups.set(party.group, group)
    return address.waiting
  }

  /**
   * Returns the fraction of the reserve that a party may use to grow by `amount`. `held` is the part of the same message
   * that the party has already. The fractions are graded, so that the many addresses of one group cannot use up what the
   * other groups need.
   */
  claimOf(party: Party, amount: number, held: number): number {
    const group = this.#groups.get(party.group)
    if (group === undefined || group.used === held) return 1
    const share = this.#rules.limit / this.#groups.size
    if (group.used + amount <= share) return 1
    const { byAddress } = this.of(party)
    return byAddress === held || byAddress + amount <= share / group.addresses.size ? 1 / 2 : 0
  }

  /** Whether a party would stay within an equal part of the limit, among the groups or else among the addresses of its group. */
  isWithinShare(party: Party, amount: number): boolean {
    const group = this.#groups.get(party.group)
    if (group === undefined) return true
    const share = this.#rules.limit / this.#groups.size
    const { byAddress } = this.of(party)
    const addresses = group.addresses.size + Number(byAddress === 0)
    return group.used + amount <= share || byAddress + amount <= share / addresses
  }

  /**
   * Finds a stalled hold that must give way if `hold` is to grow by `amount`. It looks in the larger groups first, then at
   * the larger addresses of the hold's own group, and last at its own address.
   */
  findStalled(hold: Evictable, amount: number, nowMs: number): Evictable | undefined {
    const { patienceMs, ownPatienceMs } = this.#rules
    const stalledAt = (address: AddressUsage | undefined, waitedMs: number) => {
      for (const other of address?.waiting ?? []) {
        if (other === hold) continue
        const factor = 1 + Math.floor(other.amount / amountPerPatience)
        return nowMs - other.waitsSinceMs >= waitedMs * factor ? other : undefined
      }
      return undefined
    }
    const atAddress = (address: AddressUsage) => stalledAt(address, patienceMs)
    const inGroup = ({ addresses }: GroupUsage) => fromLargest(addresses.values(), 0, atAddress)
    const group = this.#groups.get(hold.party.group)
    const own = group?.addresses.get(hold.party.address)
    return (
      fromLargest(this.#groups.values(), (group?.used ?? 0) + amount, inGroup) ??
      fromLargest(group?.addresses.values() ?? [], (own?.used ?? 0) + amount, atAddress) ??
      stalledAt(own, ownPatienceMs)
    )
  }
}

/** Returns what `find` yields for the largest user that has at least `usedMin` and yields anything. */
function fromLargest<User extends { readonly used: number }>(
  users: Iterable<User>,
  usedMin: number,
  find: (user: User) => Evictable | undefined
): Evictable | undefined {
  let found: Evictable | undefined
  let needed = usedMin
  for (const user of users) {
    const hold = user.used >= needed ? find(user) : undefined
    if (hold === undefined) continue
    found = hold
    needed = user.used + 1
  }
  return found
}
