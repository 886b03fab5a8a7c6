import type { Clock, TimerHandle, Timers } from '../../core/ports.ts'
import type { Evictable } from './party-usage.ts'
import { type Party, PartyUsage, type ShareRules } from './party-usage.ts'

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

/** A message of at most this share of the limit is small. */
const smallShare = 1 / 128
/** The fraction of the reserve that a small message may use, even if its party is beyond its fair share. */
const smallClaim = 1 / 4
/** How often the waiters look for holds that have stalled meanwhile. */
const retryMs = 100
/** A retry that is this late shows that the event loop was blocked, so the node itself may have stalled the transfers. */
const blockedMs = 200

interface Waiter {
  readonly hold: Hold
  readonly amount: number
  readonly message: Message
  readonly end: (isGranted: boolean) => void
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

  /**
   * Evicts the stalled holds that must give way, and returns whether `hold` may grow by `amount`. While other holds are
   * waiting, it may grow only if it is next in line or has a claim to the reserve.
   */
  makeRoom(hold: Hold, amount: number, message: Message, isNext = this.waiting === 0): boolean {
    const { limit, reserve } = this.rules
    if (hold.root === this.#overdrawn) return true
    while (this.#counted + amount > limit) {
      const stalled = this.#findStalled(hold, amount)
      if (stalled === undefined) break
      stalled.evict()
    }
    if (isNext && this.#counted + amount <= limit) return true
    const claim =
      this.#usage.claimOf(hold.party, amount, message.held) || (message.isSmall ? smallClaim : 0)
    return claim > 0 && this.#counted + amount <= limit + reserve * claim
  }

  /** As `makeRoom`, but lets the hold's request overdraw the limit if no other request does. */
  admit(hold: Hold, amount: number, message: Message, isNext = this.waiting === 0): boolean {
    if (this.makeRoom(hold, amount, message, isNext)) return true
    if (!isNext || this.#overdrawn !== null) return false
    this.#overdrawn = hold.root
    return true
  }

  /** Whether a hold may keep a result that exists already. A result may use up to half of the reserve. */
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

  /** Wakes the waiters at the end of the tick, so that a request can trade one hold for another without losing its place. */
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

  /** Suspends evictions for a moment if the event loop has been blocked. */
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

  /** Returns the waiter whose turn it is. Of two equal waiters, the earlier one goes first. */
  #next(): Waiter | undefined {
    let best: { waiter: Waiter; rank: readonly number[] } | undefined
    for (const waiter of this.#waiters) {
      const { root, party } = waiter.hold
      if (root === this.#overdrawn) return waiter
      const { byGroup, byAddress } = this.#usage.of(party)
      // Small messages go first, then the parties that use least, then the requests that are nearest to their end.
      const rank = [Number(!waiter.message.isSmall), byGroup, byAddress, -root.total]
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

  /** Returns undefined if no hold may be evicted now. */
  #findStalled(hold: Hold, amount: number): Evictable | undefined {
    const nowMs = this.clock.monotonic()
    this.#noteBlock(nowMs)
    return nowMs < this.#lenientUntilMs ? undefined : this.#usage.findStalled(hold, amount, nowMs)
  }
}

function isBefore(rank: readonly number[], other: readonly number[]): boolean {
  const at = rank.findIndex((value, i) => value !== other[i])
  return (rank[at] ?? 0) < (other[at] ?? 0)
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
  /** The holds of the party that wait for their client. Null while this hold is empty. */
  #waitingHolds: Set<Evictable> | null = null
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
  tryGrow(amount: number, message = this.#share.message(Infinity)): boolean {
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

  /** Counts a result that exists already. Returns false if too many results are waiting for their clients. */
  tryKeep(amount: number): boolean {
    return this.#growIf(this.#share.mayKeep(this, amount), amount)
  }

  #growIf(hasRoom: boolean, amount: number): boolean {
    if (hasRoom) this.resize(this.amount + amount)
    return hasRoom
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

  stopWaiting(): void {
    this.#onEvicted = null
    this.#waitingHolds?.delete(this)
  }

  evict(): void {
    const onEvicted = this.#onEvicted
    this.release()
    onEvicted?.()
  }
}
