import { clockSkewMsMax } from '../../core/limits.ts'
import { ascending } from '../../core/order.ts'
import type { Clock } from '../../core/ports.ts'
import { majority } from '../../ring/quorum.ts'
import { timeMsMax } from '../../storage/versions/timestamp.ts'

/** What a node tells its peers about the time. */
export interface TimeReport {
  readonly wallMs: number
  /** The result of `ClusterClock.agreedMs` on that node. */
  readonly agreedMs: number
}

export interface ClusterClockOptions {
  /** The clocks of this machine. */
  readonly system: Clock
  /** The offset that an earlier process on this machine has left, or null. */
  readonly savedOffsetMs: number | null
  readonly saveOffset: (offsetMs: number) => void
  /** Whether all members run on this host, so that the cluster has only one clock. */
  readonly isOnlyHost: () => boolean
  /** The peers that are up, grouped by host, without this host. */
  readonly otherHosts: () => readonly (readonly string[])[]
  /** The time is read at least this often, unless the process is paused or its clocks leap. */
  readonly readEveryMs: number
  /** Asks all peers for new reports. */
  readonly askPeers: () => void
}

/** The bounds of a clock's offset. An offset is a time minus this process's monotonic clock, so no jump changes it. */
interface Reading {
  readonly minMs: number
  readonly maxMs: number
}

/** The reading of a peer's wall clock. */
interface PeerReading extends Reading {
  /** Whether the peer knew the cluster's time. */
  readonly isAgreed: boolean
}

/** A larger change of a clock is a step, which the peers must confirm. */
const stepMs = clockSkewMsMax
/** Two clocks that differ by more than this cannot establish the time without a third. */
const pairSkewMsMax = 1000
/** A wall clock this close to the cluster's time is used as it is, so that exact clocks stay exact. */
const resolutionMs = 2

/**
 * The cluster's time: the median of the hosts' wall clocks. It runs on the monotonic clock, and moves only when the
 * clocks of two or more hosts contradict it. See docs/internals/health.md#the-clusters-time.
 */
export class ClusterClock implements Clock {
  readonly #options: ClusterClockOptions
  readonly #readings = new Map<string, PeerReading>()
  /** A `guessed` time is this machine's wall clock. A `held` time was agreed earlier, and awaits confirmation. */
  #state: 'guessed' | 'held' | 'agreed' = 'guessed'
  #isOnlyHost = false
  /** The cluster's time minus the monotonic clock. */
  #offsetMs: number
  #savedOffsetMs: number | null
  /** The offset of this machine's wall clock after its last step. */
  #wallOffsetMs: number
  /** Reports that were requested before this monotonic time do not count. */
  #doubtedMs = 0
  /** The latest result of `now`. */
  #latestMs = 0
  /** The monotonic time at that call. */
  #readAtMs: number

  constructor(options: ClusterClockOptions) {
    const { system, savedOffsetMs } = options
    this.#options = options
    this.#wallOffsetMs = system.now() - system.monotonic()
    this.#offsetMs = this.#wallOffsetMs
    this.#readAtMs = system.monotonic()
    this.#savedOffsetMs = savedOffsetMs
    if (savedOffsetMs === null) return
    this.#state = 'held'
    if (isStep(savedOffsetMs, this.#wallOffsetMs)) this.#offsetMs = savedOffsetMs
  }

  monotonic(): number {
    return this.#options.system.monotonic()
  }

  /** The best estimate of the cluster's time. After a small correction backwards, it stands still until it has caught up. */
  now(): number {
    const wallMs = this.#options.system.now()
    const monotonicMs = this.monotonic()
    if (isStep(wallMs - monotonicMs, this.#wallOffsetMs)) {
      this.#wallOffsetMs = wallMs - monotonicMs
      // Either the wall clock is wrong, or the machine was suspended and its monotonic clock was stopped.
      this.#doubt()
    } else if (monotonicMs - this.#readAtMs > this.#options.readEveryMs + stepMs) {
      // Either the process was paused, or the source of both clocks has leapt. Only the peers can tell.
      this.#doubt()
    }
    this.#readAtMs = monotonicMs
    const heldMs = Math.floor(monotonicMs + this.#offsetMs)
    const usesWall = this.#followsWall || Math.abs(wallMs - heldMs) <= resolutionMs
    const nowMs = usesWall ? wallMs : heldMs
    if (nowMs > this.#latestMs || isStep(nowMs, this.#latestMs)) this.#latestMs = inRange(nowMs)
    return this.#latestMs
  }

  /**
   * Returns a time that the cluster has certainly reached: its present time, or the Unix epoch (0) while that is unconfirmed.
   * Code that destroys expired data uses it, because nothing has expired at the epoch.
   */
  agreedMs(): number {
    const nowMs = this.now()
    return this.#isOnlyHost || this.#state === 'agreed' ? nowMs : 0
  }

  get isAgreed(): boolean {
    return this.agreedMs() > 0
  }

  get isGuessed(): boolean {
    return this.#state === 'guessed'
  }

  get report(): TimeReport {
    return { wallMs: inRange(this.#options.system.now()), agreedMs: this.agreedMs() }
  }

  /** Records a peer's answer to a request that was sent at `askedMs` of the monotonic clock. */
  heard(peer: string, { wallMs, agreedMs }: TimeReport, askedMs: number): void {
    const isAgreed = agreedMs > 0
    if (!this.isAgreed && isAgreed) {
      this.#offsetMs = voteOf(this.#currentOffsetMs, this.#readingOf(agreedMs, askedMs))
      this.#state = 'held'
    }
    if (askedMs < this.#doubtedMs) return
    this.#readings.set(peer, { ...this.#readingOf(wallMs, askedMs), isAgreed })
    this.reconsider()
  }

  /** Compares the time with the hosts' clocks. Call it at the start, and when the members have changed. */
  reconsider(): void {
    const { system, isOnlyHost, otherHosts } = this.#options
    this.#offsetMs = this.#currentOffsetMs
    this.#isOnlyHost = isOnlyHost()
    if (this.#isOnlyHost) return this.#agree(this.#currentOffsetMs)
    const hosts = otherHosts()
    const heard = hosts.map((ids) => this.#readingOfHost(ids)).filter((one) => one !== undefined)
    const askedMs = this.monotonic()
    const readings = [this.#readingOf(system.now(), askedMs), ...heard]
    const votes = readings.map((one) => voteOf(this.#offsetMs, one))
    const median = medianBounds(votes, hosts.length + 1)
    if (median === null) return
    const { minMs, maxMs } = median
    const isSplit = maxMs - minMs > pairSkewMsMax
    // Of two clocks that disagree, the one that matches the held time is right.
    const matchingMs =
      isSplit && !this.isGuessed
        ? [minMs, maxMs].find((voteMs) => !isStep(voteMs, this.#offsetMs))
        : undefined
    const offsetMs = matchingMs ?? nearest(this.#offsetMs, median)
    if (this.#state === 'agreed') {
      // A step needs new readings. Otherwise an old reading of a clock that has been corrected since could form a majority
      // with the next wrong clock.
      if (isStep(offsetMs, this.#offsetMs)) this.#doubt()
      else this.#agree(offsetMs)
      return
    }
    const hasTieBreaker = matchingMs !== undefined || heard.some(({ isAgreed }) => isAgreed)
    const hasHeardAll = heard.length === hosts.length
    // While a host is silent, the time is established only if that host's vote could not move it by a step.
    const isEstablished = hasHeardAll ? !isSplit || hasTieBreaker : !isStep(minMs, maxMs)
    if (isEstablished) this.#agree(offsetMs)
  }

  /** Returns the reading of the first process of a host that has one. The processes of a host share its clock. */
  #readingOfHost(ids: readonly string[]): PeerReading | undefined {
    return ids.map((id) => this.#readings.get(id)).find((reading) => reading !== undefined)
  }

  get #followsWall(): boolean {
    return this.#isOnlyHost || this.isGuessed
  }

  get #currentOffsetMs(): number {
    return this.#followsWall ? this.#options.system.now() - this.monotonic() : this.#offsetMs
  }

  /** Returns the bounds of a clock's offset. That clock was read at some moment since `askedMs`, and counts whole milliseconds. */
  #readingOf(timeMs: number, askedMs: number): Reading {
    return { minMs: timeMs - this.monotonic(), maxMs: timeMs + 1 - askedMs }
  }

  #agree(offsetMs: number): void {
    this.#state = 'agreed'
    this.#offsetMs = offsetMs
    if (this.#savedOffsetMs !== null && !isStep(offsetMs, this.#savedOffsetMs)) return
    this.#savedOffsetMs = offsetMs
    this.#options.saveOffset(offsetMs)
  }

  /** Discards all readings and asks for new ones. The time is unconfirmed until they have arrived. */
  #doubt(): void {
    if (this.#state === 'agreed') this.#state = 'held'
    this.#doubtedMs = this.monotonic()
    this.#readings.clear()
    this.#options.askPeers()
  }
}

/**
 * Returns two votes between which the median of all hosts lies, whatever the silent hosts would vote. The bounds are at
 * least the second vote from each end, so that one host alone cannot move the time. Returns null if too few have voted.
 */
function medianBounds(votes: readonly number[], hostCount: number): Reading | null {
  const sorted = votes.toSorted(ascending)
  const rankFromTop = Math.max(2, majority(hostCount))
  const rankFromBottom = Math.max(2, Math.ceil(hostCount / 2))
  const minMs = sorted.at(-rankFromTop)
  const maxMs = sorted.at(rankFromBottom - 1)
  return minMs === undefined || maxMs === undefined ? null : { minMs, maxMs }
}

/**
 * The offset for which a reading votes. A reading that allows the present offset votes for it, so that a slow link moves
 * nothing. A distant reading votes for its middle.
 */
function voteOf(offsetMs: number, reading: Reading): number {
  const { minMs, maxMs } = reading
  const nearestMs = nearest(offsetMs, reading)
  return Math.abs(nearestMs - offsetMs) > maxMs - minMs ? (minMs + maxMs) / 2 : nearestMs
}

function nearest(ms: number, { minMs, maxMs }: Reading): number {
  return Math.min(Math.max(ms, minMs), maxMs)
}

function inRange(timeMs: number): number {
  return nearest(timeMs, { minMs: 1, maxMs: timeMsMax })
}

function isStep(aMs: number, bMs: number): boolean {
  return Math.abs(aMs - bMs) > stepMs
}
