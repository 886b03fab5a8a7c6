import type { Clock } from '../../core/ports.ts'

/** A client as far as a node can tell clients apart. A resource is shared first among groups, then among their addresses. */
export interface Party {
  /** The name of the access token, `openGroup` or `strangers`. */
  readonly group: string
  readonly address: string
}

/** The clients of a node without access tokens. */
export const openGroup = '(open)'
/** The clients that have shown no valid access token. */
export const strangers = '(strangers)'

export interface ShareRules {
  readonly limit: number
  /** How far the clients within their fair share may exceed the limit together. */
  readonly reserve: number
  /** How long a hold may wait for its client before a smaller party may evict it. */
  readonly patienceMs: number
  /** The same for an eviction by its own party. */
  readonly ownPatienceMs: number
}

/** The indivisible thing for which a hold grows, such as a body or one result of a batch. */
interface Message {
  /** How much of it the hold already has. */
  readonly held: number
  /** A small message has a claim to a part of the reserve. */
  readonly isSmall: boolean
}

const wholeMessage: Message = { held: 0, isSmall: false }

interface Group {
  used: number
  readonly accounts: Map<string, Account>
}

interface Account {
  used: number
  readonly group: Group
  /** The holds that wait for their client, the longest wait first. */
  readonly waiting: Set<Hold>
}

/**
 * A bounded resource that no client can take from the others. Below the limit, any client may use all of it. At the
 * limit, the node first evicts stalled holds of larger parties and of the requester's own. If that is not enough, only a
 * requester within its fair share gets in, on the reserve.
 */
export class FairShare {
  readonly rules: ShareRules
  readonly clock: Clock
  readonly #groups = new Map<string, Group>()
  #used = 0

  constructor(rules: ShareRules, clock: Clock) {
    this.rules = rules
    this.clock = clock
  }

  get used(): number {
    return this.#used
  }

  /** Returns an empty hold. */
  hold(party: Party): Hold {
    return new Hold(this, party)
  }

  /** Evicts what must give way to a hold that grows, and returns whether it may grow. */
  makeRoom(hold: Hold, amount: number, message: Message): boolean {
    const { limit, reserve } = this.rules
    // A lone message may exceed the limit. Otherwise a key with large siblings could never be read and resolved.
    while (this.#used + amount > limit && this.#used > message.held) {
      const stalled = this.#findStalled(hold, amount)
      if (stalled === undefined) {
        return this.#used + amount <= limit + reserve * this.#claimOf(hold, amount, message)
      }
      stalled.evict()
    }
    return true
  }

  /** Books a change of a party's use, and returns its account. */
  book({ group: name, address }: Party, change: number): Account {
    const group: Group = this.#groups.get(name) ?? { used: 0, accounts: new Map() }
    const account = group.accounts.get(address) ?? { used: 0, group, waiting: new Set() }
    if (group.used === 0) this.#groups.set(name, group)
    if (account.used === 0) group.accounts.set(address, account)
    this.#used += change
    group.used += change
    account.used += change
    if (account.used === 0) group.accounts.delete(address)
    if (group.used === 0) this.#groups.delete(name)
    return account
  }

  /**
   * The part of the reserve that a hold may use. The parts are graded, so that the many addresses of one group cannot
   * use up what the other groups need.
   */
  #claimOf(hold: Hold, amount: number, { held, isSmall }: Message): number {
    const group = this.#groups.get(hold.party.group)
    if (group === undefined || group.used === held) return 1
    const share = this.rules.limit / this.#groups.size
    if (group.used + amount <= share) return 1
    const used = group.accounts.get(hold.party.address)?.used ?? 0
    if (used === held || used + amount <= share / group.accounts.size) return 1 / 2
    return isSmall ? 1 / 4 : 0
  }

  #findStalled(hold: Hold, amount: number): Hold | undefined {
    const { patienceMs, ownPatienceMs } = this.rules
    const nowMs = this.clock.monotonic()
    const stalledIn = (account: Account | undefined, waitedMs: number) => {
      for (const other of account?.waiting ?? []) {
        if (other !== hold) return nowMs - other.waitsSinceMs >= waitedMs ? other : undefined
      }
      return undefined
    }
    const inAccount = (account: Account) => stalledIn(account, patienceMs)
    const inGroup = ({ accounts }: Group) => fromLargest(accounts.values(), 0, inAccount)
    const group = this.#groups.get(hold.party.group)
    const own = group?.accounts.get(hold.party.address)
    return (
      fromLargest(this.#groups.values(), (group?.used ?? 0) + amount, inGroup) ??
      fromLargest(group?.accounts.values() ?? [], (own?.used ?? 0) + amount, inAccount) ??
      stalledIn(own, ownPatienceMs)
    )
  }
}

/** Returns what `find` yields for the largest user that has at least `usedMin` and yields anything. */
function fromLargest<User extends { readonly used: number }>(
  users: Iterable<User>,
  usedMin: number,
  find: (user: User) => Hold | undefined
): Hold | undefined {
  let found: Hold | undefined
  let needed = usedMin
  for (const user of users) {
    const hold = user.used >= needed ? find(user) : undefined
    if (hold === undefined) continue
    found = hold
    needed = user.used + 1
  }
  return found
}

/** A transfer that moves fewer bytes than this within the patience is stalled, so trickling does not keep a hold. */
const progressBytes = 16 * 1024

/** The part of a resource that one request or connection uses. */
export class Hold {
  readonly party: Party
  amount = 0
  waitsSinceMs = 0
  readonly #share: FairShare
  #account: Account | null = null
  #onEvicted: (() => void) | null = null
  #movedBytes = 0

  constructor(share: FairShare, party: Party) {
    this.#share = share
    this.party = party
  }

  /** Returns false, and takes nothing, if there is no room. */
  tryGrow(amount: number, message = wholeMessage): boolean {
    const hasRoom = this.#share.makeRoom(this, amount, message)
    if (hasRoom) this.resize(this.amount + amount)
    return hasRoom
  }

  /** Sets the amount whatever the limit says. */
  resize(amount: number): void {
    if (amount === this.amount) return
    const account = this.#share.book(this.party, amount - this.amount)
    const wasEmpty = this.amount === 0
    this.amount = amount
    this.#account = amount === 0 ? null : account
    if (amount === 0) account.waiting.delete(this)
    else if (wasEmpty && this.#onEvicted !== null) this.waitForClient(this.#onEvicted)
  }

  release(): void {
    this.#onEvicted = null
    this.resize(0)
  }

  /** Marks the hold as waiting for its client from now on, so that it can be evicted. */
  waitForClient(onEvicted: () => void): void {
    this.#onEvicted = onEvicted
    this.#movedBytes = 0
    this.waitsSinceMs = this.#share.clock.monotonic()
    this.#account?.waiting.delete(this)
    this.#account?.waiting.add(this)
  }

  /** Notes that the client has sent or read bytes. */
  noteProgress(bytes: number): void {
    this.#movedBytes += bytes
    if (this.#movedBytes < progressBytes || this.#onEvicted === null) return
    this.waitForClient(this.#onEvicted)
  }

  stopWaiting(): void {
    this.#onEvicted = null
    this.#account?.waiting.delete(this)
  }

  evict(): void {
    const onEvicted = this.#onEvicted
    this.release()
    onEvicted?.()
  }
}
