import type { Clock, TimerHandle, Timers } from '../../core/ports.ts'
import { type Evictable, type Party, PartyUsage, type ShareRules } from './party-usage.ts'

/** The clients of a node without access tokens. */
export const openGroup = '(open)'
/** The clients that have shown no valid access token. */
export const strangers = '(strangers)'

/** The indivisible thing for which a hold grows, such as a body or the copy of an object. */
interface Message {
  /** How much of it the hold already has. */
  readonly held: number
  /** A small message has a claim to a part of the reserve. */
  readonly isSmall: boolean
}

/** Stands for a message whose size is not known. It has no claim to the reserve for being small. */
const unsizedMessage: Message = { held: 0, isSmall: false }

/** A message of at most this share of the limit is small. */
const smallShare = 1 / 128
/** The fraction of the reserve that a small message may use, even if its party is beyond its fair share. */
const smallClaim = 1 / 4
/** The fraction of the reserve that results which exist already may use. */
const resultClaim = 1 / 2
/** How often the waiters look for holds that have stalled meanwhile. */
const retryMs = 100
/** A retry that is this late shows that the event loop was blocked, so the node itself may have stalled the transfers. */
const blockedMs = 200

/** The place of a hold that wants to grow: it is `first` in line, or `behind` other holds that wait. */
type Place = 'first' | 'behind'

/** A hold that waits for room to grow by `amount`. */
interface Waiter {
  readonly hold: Hold
  readonly amount: number
  readonly message: Message
  /** Ends the wait, and grows the hold. */
  readonly grant: () => void
  /** Ends the wait, and leaves the hold as it is. */
  readonly refuse: () => void
}

/** The criteria by which waiters are served, the most important first. */
interface Rank {
  readonly isSmall: boolean
  /** What the waiter's group uses, and what its address uses. */
  readonly byGroup: number
  readonly byAddress: number
  /** What the waiter's request holds already. A request that holds more is nearer to its end. */
  readonly byRequest: number
}

/**
 * A bounded resource that no client can take from the others. Below the limit, any client may use all of it. At the
 * limit, the node first evicts stalled holds of larger parties and of the requester's own. If that is not enough, only a
 * requester within its fair share gets in, on the reserve. The others wait or are refused.
 *
 * Among the requests that can wait, one at a time may overdraw the limit. Otherwise four uploads that have each
 * received a part of their body would wait for each other, and an object larger than the limit could never be read
 * (docs/internals/storage.md#the-memory-budget).
 */
export class FairShare {
  readonly rules: ShareRules
  readonly clock: Clock
  readonly #timers: Timers
  readonly #usage: PartyUsage
  /** In the order of their arrival. */
  readonly #waiters = new Set<Waiter>()
  /** The request that may exceed the limit, until it has ended or everything fits again. */
  #overdrawn: Hold | null = null
  #used = 0
  #isWakeDue = false
  #retry: TimerHandle | null = null
  #retryDueMs = 0
  /** No hold is evicted before this time. */
  #lenientUntilMs = -Infinity

  constructor(rules: ShareRules, clock: Clock, timers: Timers) {
    this.rules = rules
    this.clock = clock
    this.#timers = timers
    this.#usage = new PartyUsage(rules)
  }

  /** The sum of all holds, in the unit of the resource. */
  get used(): number {
    return this.#used
  }

  /** The number of holds that wait for room. */
  get waiting(): number {
    return this.#waiters.size
  }

  /** The use that counts against the limit. */
  get #counted(): number {
    return this.#used - (this.#overdrawn?.total ?? 0)
  }

  get #placeOfNewcomer(): Place {
    return this.waiting === 0 ? 'first' : 'behind'
  }

  /** Returns an empty hold for a new request or connection. */
  hold(party: Party): Hold {
    return new Hold(this, party, null)
  }

  /** Describes a message of `total` units, of which a hold already has `held`. */
  message(total: number, held = 0): Message {
    return { held, isSmall: total <= this.rules.limit * smallShare }
  }

  /**
   * Evicts the stalled holds that must give way, and returns whether `hold` may grow by `amount`. While other holds are
   * waiting, it may grow only if it is first in line or has a claim to the reserve.
   */
  makeRoom(hold: Hold, amount: number, message: Message, place = this.#placeOfNewcomer): boolean {
    const { limit, reserve, ceiling = 0 } = this.rules
    if (hold.root === this.#overdrawn) return true
    while (this.#counted + amount > limit) {
      const stalled = this.#findStalled(hold, amount)
      if (stalled === undefined) break
      stalled.evict()
    }
    if (place === 'first' && this.#counted + amount <= limit) return true
    if (this.#counted + amount <= ceiling && this.#usage.isWithinShare(hold.party, amount))
      return true
    const fairClaim = this.#usage.claimOf(hold.party, amount, message.held)
    const claim = fairClaim === 0 && message.isSmall ? smallClaim : fairClaim
    return claim > 0 && this.#counted + amount <= limit + reserve * claim
  }

  /** As `makeRoom`, but lets the hold's request overdraw the limit if no other request does. */
  admit(hold: Hold, amount: number, message: Message, place = this.#placeOfNewcomer): boolean {
    if (this.makeRoom(hold, amount, message, place)) return true
    if (place === 'behind' || this.#overdrawn !== null) return false
    this.#overdrawn = hold.root
    return true
  }

  /** As `makeRoom`, for a result that exists already. A result may use up to half of the reserve. */
  makeRoomForResult(hold: Hold, amount: number): boolean {
    const { limit, reserve } = this.rules
    return (
      this.makeRoom(hold, amount, this.message(amount)) ||
      this.#counted < limit + reserve * resultClaim
    )
  }

  /** Lets a hold wait for room. Resolves with true once the hold has grown, or with false after `waitMs`. */
  enqueue(hold: Hold, amount: number, message: Message, waitMs: number): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const leaveQueue = (): void => {
      this.#waiters.delete(waiter)
      this.#timers.clear(timer)
    }
    const grant = (): void => {
      leaveQueue()
      hold.resize(hold.amount + amount)
      resolve(true)
    }
    const refuse = (): void => {
      leaveQueue()
      this.#scheduleWake()
      resolve(false)
    }
    const waiter: Waiter = { hold, amount, message, grant, refuse }
    const timer = this.#timers.set(refuse, waitMs)
    this.#waiters.add(waiter)
    this.#scheduleRetry()
    return promise
  }

  /** Ends the waits of a hold without a grant. */
  cancel(hold: Hold): void {
    for (const waiter of this.#waiters) if (waiter.hold === hold) waiter.refuse()
  }

  /** Wakes the waiters at the end of the tick, so that a request can trade one hold for another without losing its place. */
  #scheduleWake(): void {
    if (this.#isWakeDue || (this.waiting === 0 && this.#overdrawn === null)) return
    this.#isWakeDue = true
    this.#timers.atEndOfTick(() => {
      this.#isWakeDue = false
      this.#wake()
    })
  }

  /** Retries all waiters periodically, because holds become stalled without any event that would wake them. */
  #scheduleRetry(): void {
    if (this.#retry !== null || this.waiting === 0) return
    this.#retryDueMs = this.clock.monotonic() + retryMs
    this.#retry = this.#timers.set(() => {
      this.#noteBlock(this.clock.monotonic())
      this.#retry = null
      this.#wake()
      for (const { hold, amount, message, grant } of this.#waiters) {
        if (this.makeRoom(hold, amount, message)) grant()
      }
      this.#scheduleRetry()
    }, retryMs)
  }

  /** Suspends evictions for a moment if the event loop has been blocked. */
  #noteBlock(nowMs: number): void {
    const isLate = this.#retry !== null && nowMs > this.#retryDueMs + blockedMs
    if (isLate) this.#lenientUntilMs = nowMs + blockedMs
  }

  /** Grants room to the waiters in the order of their rank, until one does not fit. */
  #wake(): void {
    if (this.#overdrawn?.total === 0 || this.#used <= this.rules.limit) this.#overdrawn = null
    for (let next = this.#next(); next !== undefined; next = this.#next()) {
      if (!this.admit(next.hold, next.amount, next.message, 'first')) return
      next.grant()
    }
  }

  /** Returns the waiter whose turn it is. Of two equal waiters, the earlier one goes first. */
  #next(): Waiter | undefined {
    let best: { waiter: Waiter; rank: Rank } | undefined
    for (const waiter of this.#waiters) {
      const { root, party } = waiter.hold
      if (root === this.#overdrawn) return waiter
      const { byGroup, byAddress } = this.#usage.of(party)
      const rank = { isSmall: waiter.message.isSmall, byGroup, byAddress, byRequest: root.total }
      if (best === undefined || isBefore(rank, best.rank)) best = { waiter, rank }
    }
    return best?.waiter
  }

  /** Records a change of a party's use, and returns its holds that wait for their client. */
  book(party: Party, change: number): Set<Evictable> {
    this.#used += change
    if (change < 0) this.#scheduleWake()
    return this.#usage.add(party, change)
  }

  /** Finds a stalled hold that must give way to `hold`. Returns undefined if no hold may be evicted now. */
  #findStalled(hold: Hold, amount: number): Evictable | undefined {
    const nowMs = this.clock.monotonic()
    this.#noteBlock(nowMs)
    return nowMs < this.#lenientUntilMs ? undefined : this.#usage.findStalled(hold, amount, nowMs)
  }
}

/** Whether `a` is served before `b`. Small messages go first, then the parties that use least, then the requests that hold most. */
function isBefore(a: Rank, b: Rank): boolean {
  if (a.isSmall !== b.isSmall) return a.isSmall
  if (a.byGroup !== b.byGroup) return a.byGroup < b.byGroup
  if (a.byAddress !== b.byAddress) return a.byAddress < b.byAddress
  return a.byRequest > b.byRequest
}

/** A transfer that moves fewer bytes than this within the patience is stalled, so trickling does not keep a hold. */
export const progressBytes = 16 * 1024

/** The part of a resource that one request, one step of a request, or one connection uses. */
export class Hold {
  readonly party: Party
  /** The hold of the whole request. It is this hold, unless this one came from `part`. */
  readonly root: Hold
  amount = 0
  /** The amount of this hold and of all its parts. Only a root keeps it. */
  total = 0
  /** The monotonic time of the client's latest progress, while the hold waits for its client. */
  waitsSinceMs = 0
  readonly #share: FairShare
  /** The holds of the party that wait for their client. Null while this hold is empty. */
  #waitingHolds: Set<Evictable> | null = null
  /** Null unless the hold waits for its client. */
  #onEvicted: (() => void) | null = null
  /** The bytes that the client has sent or read since `waitsSinceMs`. */
  #movedBytes = 0
  /** Whether the hold may be in the queue of its share. */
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

  /** Grows the hold at once, without overdrawing the limit. Returns false, and takes nothing, if there is no room. */
  tryGrow(amount: number, message = unsizedMessage): boolean {
    if (!this.#share.makeRoom(this, amount, message)) return false
    this.resize(this.amount + amount)
    return true
  }

  /** The first step of `reserve`, for a caller that continues synchronously if there is room. */
  tryReserve(amount: number, message = this.#share.message(amount)): boolean {
    if (!this.#share.admit(this, amount, message)) return false
    this.resize(this.amount + amount)
    return true
  }

  /** Waits for room and takes it. Resolves with false, and takes nothing, after `waitMs` or a release. */
  reserve(amount: number, waitMs: number, message = this.#share.message(amount)): Promise<boolean> {
    if (this.tryReserve(amount, message)) return Promise.resolve(true)
    if (waitMs <= 0) return Promise.resolve(false)
    this.#hasWaited = true
    return this.#share.enqueue(this, amount, message, waitMs)
  }

  /** Counts a result that exists already. Returns false if too many results are waiting for their clients. */
  tryKeep(amount: number): boolean {
    if (!this.#share.makeRoomForResult(this, amount)) return false
    this.resize(this.amount + amount)
    return true
  }

  /** Sets the amount, even beyond the limit. */
  resize(amount: number): void {
    if (amount === this.amount) return
    const waitingHolds = this.#share.book(this.party, amount - this.amount)
    const wasEmpty = this.amount === 0
    this.root.total += amount - this.amount
    this.amount = amount
    if (amount === 0) this.#waitingHolds?.delete(this)
    this.#waitingHolds = amount === 0 ? null : waitingHolds
    if (amount > 0 && wasEmpty && this.#onEvicted !== null) this.waitForClient(this.#onEvicted)
  }

  /** Empties the hold, and ends its waits for room and for its client. */
  release(): void {
    this.#onEvicted = null
    if (this.#hasWaited) this.#share.cancel(this)
    this.#hasWaited = false
    this.resize(0)
  }

  [Symbol.dispose](): void {
    this.release()
  }

  /** Marks the hold as waiting for its client or a slow peer from now on, so that it can be evicted. */
  waitForClient(onEvicted: () => void): void {
    this.#onEvicted = onEvicted
    this.#movedBytes = 0
    this.waitsSinceMs = this.#share.clock.monotonic()
    // A set keeps the order of insertion, so this moves the hold to the end.
    this.#waitingHolds?.delete(this)
    this.#waitingHolds?.add(this)
  }

  /** Notes that the client has sent or read bytes. */
  noteProgress(bytes: number): void {
    this.#movedBytes += bytes
    if (this.#movedBytes < progressBytes || this.#onEvicted === null) return
    this.waitForClient(this.#onEvicted)
  }

  /** Ends the wait for the client, so that the hold can no longer be evicted. */
  stopWaiting(): void {
    this.#onEvicted = null
    this.#waitingHolds?.delete(this)
  }

  /** Releases the hold, and tells its owner. */
  evict(): void {
    const onEvicted = this.#onEvicted
    this.release()
    onEvicted?.()
  }
}
