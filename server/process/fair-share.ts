import { Link, LinkedList } from '../../core/linked-list.ts'
import type { Clock, TimerHandle, Timers } from '../../core/ports.ts'

/** A client as far as a node can tell clients apart. A resource is shared first among groups, then among their addresses. */
export interface Party {
  /** The name of the access token, `openGroup` or `strangers`; or the id of a peer. */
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

/** The indivisible thing for which a hold grows, such as a body or the copy of an object. */
interface Message {
  /** How much of it the hold already has. */
  readonly held: number
  /** A small message has a claim to a part of the reserve. */
  readonly isSmall: boolean
}

/** A message of at most this share of the limit is small. */
const smallShare = 1 / 128
/** How often the waiters look for holds that have stalled meanwhile. */
const retryMs = 100
/** A retry that is this late shows that the event loop was blocked, so the node itself may have stalled the transfers. */
const blockedMs = 200
/** Each of these amounts adds the patience once more, because a large transfer is costly to repeat. */
const amountPerPatience = 8 * 1024 * 1024

interface Waiter {
  readonly hold: Hold
  readonly amount: number
  readonly message: Message
  readonly end: (isGranted: boolean) => void
}

interface Group {
  used: number
  readonly accounts: Map<string, Account>
}

interface Account {
  used: number
  readonly group: Group
  /** The holds that wait for their client, the longest wait first. */
  readonly waiting: LinkedList<Hold>
}

/**
 * A bounded resource that no client can take from the others. Below the limit, any client may use all of it. At the
 * limit, the node first evicts stalled holds of larger parties and of the requester's own. If that is not enough, only a
 * requester within its fair share gets in, on the reserve. The others wait or are refused.
 *
 * Among the requests that can wait, one at a time may overdraw the limit. Otherwise four uploads that have each
 * received a part of their body would wait for each other, and an object larger than the limit could never be read
 * (docs/decisions/0059-memory-of-requests.md).
 */
export class FairShare {
  readonly rules: ShareRules
  readonly clock: Clock
  readonly #timers: Timers
  readonly #groups = new Map<string, Group>()
  /** In the order of their arrival. */
  readonly #waiters = new Set<Waiter>()
  /** The request that may exceed the limit, until it has ended or everything fits again. */
  #overdrawn: Hold | null = null
  #used = 0
  #isWakeDue = false
  #retry: TimerHandle | null = null
  #retryDueMs = 0
  /** No hold is evicted before this time. */
  #lenientUntilMs = Number.NEGATIVE_INFINITY

  constructor(rules: ShareRules, clock: Clock, timers: Timers) {
    this.rules = rules
    this.clock = clock
    this.#timers = timers
  }

  get used(): number {
    return this.#used
  }

  get waiting(): number {
    return this.#waiters.size
  }

  /** The use that counts against the limit. */
  get #counted(): number {
    return this.#used - (this.#overdrawn?.total ?? 0)
  }

  /** Returns an empty hold for a new request or connection. */
  hold(party: Party): Hold {
    return new Hold(this, party, null)
  }

  /** Describes a message of `total` units, of which a hold already has `held`. */
  message(total: number, held = 0): Message {
    return { held, isSmall: total <= this.rules.limit * smallShare }
  }

  /** Evicts what must give way to a hold that grows, and returns whether it may grow. Only a claim passes the waiters. */
  makeRoom(hold: Hold, amount: number, message: Message, isNext = this.waiting === 0): boolean {
    const { limit, reserve } = this.rules
    if (hold.root === this.#overdrawn) return true
    while (this.#counted + amount > limit) {
      const stalled = this.#findStalled(hold, amount)
      if (stalled === undefined) break
      stalled.evict()
    }
    if (isNext && this.#counted + amount <= limit) return true
    const claim = this.#claimOf(hold, amount, message)
    return claim > 0 && this.#counted + amount <= limit + reserve * claim
  }

  /** As `makeRoom`, but lets the hold's request overdraw the limit if no other request does. */
  admit(hold: Hold, amount: number, message: Message, isNext = this.waiting === 0): boolean {
    if (this.makeRoom(hold, amount, message, isNext)) return true
    if (!isNext || this.#overdrawn !== null) return false
    this.#overdrawn = hold.root
    return true
  }

  /** Whether bytes that were produced under a reservation may stay, although they are more than it covered. */
  mayKeep(hold: Hold, amount: number): boolean {
    const { limit, reserve } = this.rules
    return this.makeRoom(hold, amount, this.message(amount)) || this.#counted < limit + reserve / 2
  }

  /** Resolves with true once the hold has grown, or with false after `waitMs`. */
  enqueue(hold: Hold, amount: number, message: Message, waitMs: number): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const end = (isGranted: boolean) => {
      this.#waiters.delete(waiter)
      this.#timers.clear(timer)
      if (isGranted) hold.resize(hold.amount + amount)
      else this.#scheduleWake()
      resolve(isGranted)
    }
    const waiter = { hold, amount, message, end }
    const timer = this.#timers.set(() => end(false), waitMs)
    this.#waiters.add(waiter)
    this.#scheduleRetry()
    return promise
  }

  /** Ends the waits of a hold without a grant. */
  cancel(hold: Hold): void {
    for (const waiter of this.#waiters) if (waiter.hold === hold) waiter.end(false)
  }

  /** Waits for the end of the tick, so that a request can trade one hold for another without losing its place. */
  #scheduleWake(): void {
    if (this.#isWakeDue || (this.waiting === 0 && this.#overdrawn === null)) return
    this.#isWakeDue = true
    this.#timers.atEndOfTick(() => {
      this.#isWakeDue = false
      this.#wake()
    })
  }

  #scheduleRetry(): void {
    if (this.#retry !== null || this.waiting === 0) return
    this.#retryDueMs = this.clock.monotonic() + retryMs
    this.#retry = this.#timers.set(() => {
      this.#noteBlock(this.clock.monotonic())
      this.#retry = null
      this.#wake()
      for (const { hold, amount, message, end } of this.#waiters) {
        if (this.makeRoom(hold, amount, message)) end(true)
      }
      this.#scheduleRetry()
    }, retryMs)
  }

  #noteBlock(nowMs: number): void {
    const isLate = this.#retry !== null && nowMs > this.#retryDueMs + blockedMs
    if (isLate) this.#lenientUntilMs = nowMs + blockedMs
  }

  #wake(): void {
    if (this.#overdrawn?.total === 0 || this.#used <= this.rules.limit) this.#overdrawn = null
    for (let next = this.#next(); next !== undefined; next = this.#next()) {
      if (!this.admit(next.hold, next.amount, next.message, true)) return
      next.end(true)
    }
  }

  /** The waiter whose turn it is. Among equals, it is the one that came first. */
  #next(): Waiter | undefined {
    let best: { waiter: Waiter; rank: readonly number[] } | undefined
    for (const waiter of this.#waiters) {
      const { root, party } = waiter.hold
      if (root === this.#overdrawn) return waiter
      const group = this.#groups.get(party.group)
      const ofAddress = group?.accounts.get(party.address)?.used ?? 0
      // Small messages go first, then the parties that use least, then the requests that are nearest to their end.
      const rank = [Number(!waiter.message.isSmall), group?.used ?? 0, ofAddress, -root.total]
      if (best === undefined || isBefore(rank, best.rank)) best = { waiter, rank }
    }
    return best?.waiter
  }

  /** Books a change of a party's use, and returns its account. */
  book({ group: name, address }: Party, change: number): Account {
    const group: Group = this.#groups.get(name) ?? { used: 0, accounts: new Map() }
    const account = group.accounts.get(address) ?? {
      used: 0,
      group,
      waiting: new LinkedList<Hold>()
    }
    if (group.used === 0) this.#groups.set(name, group)
    if (account.used === 0) group.accounts.set(address, account)
    this.#used += change
    group.used += change
    account.used += change
    if (account.used === 0) group.accounts.delete(address)
    if (group.used === 0) this.#groups.delete(name)
    if (change < 0) this.#scheduleWake()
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
    this.#noteBlock(nowMs)
    if (nowMs < this.#lenientUntilMs) return undefined
    const stalledIn = (account: Account | undefined, waitedMs: number) => {
      for (const other of account?.waiting ?? []) {
        if (other === hold) continue
        const factor = 1 + Math.floor(other.amount / amountPerPatience)
        return nowMs - other.waitsSinceMs >= waitedMs * factor ? other : undefined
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

function isBefore(rank: readonly number[], other: readonly number[]): boolean {
  const at = rank.findIndex((value, i) => value !== other[i])
  return (rank[at] ?? 0) < (other[at] ?? 0)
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
export const progressBytes = 16 * 1024

/** The part of a resource that one request, one step of a request, or one connection uses. */
export class Hold {
  readonly party: Party
  /** The hold of the whole request. It is this hold, unless this one came from `part`. */
  readonly root: Hold
  amount = 0
  /** On a root: its own amount and that of its parts. */
  total = 0
  waitsSinceMs = 0
  readonly #share: FairShare
  #account: Account | null = null
  /** The place among the waiting holds of the account. Null until the first wait. */
  #place: Link<Hold> | null = null
  #onEvicted: (() => void) | null = null
  #movedBytes = 0
  #hasWaited = false

  constructor(share: FairShare, party: Party, root: Hold | null) {
    this.#share = share
    this.party = party
    this.root = root ?? this
  }

  /** Returns an empty hold for a step of the same request. It is released by itself, possibly after the request. */
  part(): Hold {
    return new Hold(this.#share, this.party, this.root)
  }

  /** Returns false, and takes nothing, if there is no room. */
  tryGrow(amount: number, message = this.#share.message(Number.POSITIVE_INFINITY)): boolean {
    return this.#growIf(this.#share.makeRoom(this, amount, message), amount)
  }

  /** The first step of `reserve`, for a caller that continues synchronously if there is room. */
  tryReserve(amount: number, message = this.#share.message(amount)): boolean {
    return this.#growIf(this.#share.admit(this, amount, message), amount)
  }

  /** Waits for room and takes it. Resolves with false, and takes nothing, after `waitMs` or a release. */
  reserve(amount: number, waitMs: number, message = this.#share.message(amount)): Promise<boolean> {
    if (this.tryReserve(amount, message)) return Promise.resolve(true)
    if (waitMs <= 0) return Promise.resolve(false)
    this.#hasWaited = true
    return this.#share.enqueue(this, amount, message, waitMs)
  }

  /** Counts a result that takes over from a reservation. Returns false if too many results are waiting already. */
  tryKeep(amount: number): boolean {
    return this.#growIf(this.#share.mayKeep(this, amount), amount)
  }

  #growIf(hasRoom: boolean, amount: number): boolean {
    if (hasRoom) this.resize(this.amount + amount)
    return hasRoom
  }

  /** Sets the amount whatever the limit says. */
  resize(amount: number): void {
    if (amount === this.amount) return
    const account = this.#share.book(this.party, amount - this.amount)
    const wasEmpty = this.amount === 0
    this.root.total += amount - this.amount
    this.amount = amount
    this.#account = amount === 0 ? null : account
    if (amount === 0) this.#place?.remove()
    else if (wasEmpty && this.#onEvicted !== null) this.waitForClient(this.#onEvicted)
  }

  release(): void {
    this.#onEvicted = null
    if (this.#hasWaited) this.#share.cancel(this)
    this.#hasWaited = false
    this.resize(0)
  }

  /** Marks the hold as waiting for its client or a slow peer from now on, so that it can be evicted. */
  waitForClient(onEvicted: () => void): void {
    this.#onEvicted = onEvicted
    this.#movedBytes = 0
    this.waitsSinceMs = this.#share.clock.monotonic()
    this.#place ??= new Link(this)
    this.#account?.waiting.append(this.#place)
  }

  /** Notes that the client has sent or read bytes. */
  noteProgress(bytes: number): void {
    this.#movedBytes += bytes
    if (this.#movedBytes < progressBytes || this.#onEvicted === null) return
    this.waitForClient(this.#onEvicted)
  }

  stopWaiting(): void {
    this.#onEvicted = null
    this.#place?.remove()
  }

  evict(): void {
    const onEvicted = this.#onEvicted
    this.release()
    onEvicted?.()
  }
}
