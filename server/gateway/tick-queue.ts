import { setImmediate as nextTick } from 'node:timers/promises'
import { increaseCount } from '../../core/maps.ts'
import type { Clock } from '../../core/ports.ts'
import { acceptsPerTick } from '../process/client-port.ts'
import { openGroup, strangers } from '../process/fair-share.ts'
import type { Party } from '../process/party-usage.ts'
import { scheduleEndOfTick } from '../process/system-ports.ts'
import { Overload } from './overload.ts'

/** The replicas work on one batch while this node starts the next. */
export const requestsPerTick = 32
/** A value of this size costs as much as a full batch of small ones. */
const bytesPerTick = 256 * 1024
/** What each further key of a pipeline costs, compared with a request of its own. */
const furtherKeyCost = 1 / 4
/** This many TLS handshakes cost as much as a full batch. */
const handshakesPerTick = 4
/** A flood never reaches the older handshakes of its address. They are forgotten, and end at their time limit. */
const handshakesKept = 8192
/** One client fills at most half of a batch, so that its backlog does not delay the others. */
const batchLoadMax = 2

/** A batch lets this many ticks pass that find the kernel's queue long, so that a node accepts more than it serves. */
const heldTicksMax = 2
const shortTickMs = 0.2
/** How long a stall of any length makes a node suspect that its clients have left. */
const delayedMsMax = 10_000
/** A node whose event loop is busy for a smaller share of the time is not the reason why its clients leave. */
const utilizationMin = 0.8
/** A client may have given up after a wait of this length. */
export const patienceMsMin = 250

/** How the wait of a batch has ended. It is `delayed` if the node is, and `expired` if it was too long for an overloaded node. */
export type BatchStart = 'started' | 'delayed' | 'expired'

interface Batch {
  load: number
  readonly sinceMs: number
  readonly loadByClient: Map<string, number>
  readonly start: PromiseWithResolvers<BatchStart>
}

/** The share of a tick that a request with a body of this size fills. */
export function loadOf(bodyBytes: number, keys = 1): number {
  const requests = 1 + (keys - 1) * furtherKeyCost
  return Math.min(1, Math.max(requests / requestsPerTick, bodyBytes / bytesPerTick))
}

/**
 * The queue in which the clients' work waits for the event loop. Each tick starts one batch. The requests of a batch run back
 * to back, so they share one message to each replica and one group commit.
 *
 * The node finishes its peers' requests in every tick, so a surplus collects here. All times are monotonic.
 */
export class TickQueue {
  /** Counts the ticks in which this queue had work. The event loop polls the sockets between two of them. */
  ticks = 0
  readonly overload: Overload
  readonly #clock: Clock
  readonly #batches: Batch[] = []
  /** By address, the newest last. */
  readonly #handshakes = new Map<string, (() => boolean)[]>()
  /** Since when every tick has left work waiting or has accepted a connection. Null if no tick is scheduled. */
  #busySinceMs: number | null = null
  /** The connections since the start, and since the last tick. */
  readonly #accepted = { all: 0, inTick: 0 }
  /** How many ticks in a row have found the kernel's queue long. */
  #floodedTicks = 0
  #utilization = 0
  /** The running calls of `acceptBacklog`. */
  #holds = 0
  /** When `watchEventLoop` last saw the event loop run, and until when the requests from its latest stall may arrive. */
  #aliveMs = Infinity
  #delayedUntilMs = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
    const isBusy = () => this.#batches.length > 1 || this.#utilization >= utilizationMin
    this.overload = new Overload(clock, isBusy)
  }

  /** Resolves when the caller's batch starts, or has waited too long in an overload. `load` is at most 1. */
  join(party: Party, load: number): Promise<BatchStart> {
    return this.#join(clientOf(party), load)
  }

  /**
   * Calls `begin` when a TLS handshake may begin. It returns false if its connection has ended. The handshakes of an address
   * take one place in the queue, and the newest goes first, because in a long line the oldest have lost their clients.
   */
  queueHandshake({ address }: Party, begin: () => boolean): void {
    const waiting = this.#handshakes.getOrInsertComputed(address, () => [])
    if (waiting.length === 2 * handshakesKept) waiting.splice(0, handshakesKept)
    if (waiting.push(begin) === 1) void this.#runHandshakes(address, waiting)
  }

  /** Notes a new connection. More may wait in the kernel, where no limit sees them. */
  noteAccept(): void {
    this.#accepted.all++
    this.#accepted.inTick++
    this.#wake(this.#clock.monotonic())
  }

  /** Whether the node is overloaded, and the ticks without a batch have not been enough to empty the kernel's queue. */
  get isSwamped(): boolean {
    return this.#floodedTicks >= heldTicksMax && this.overload.isPresent
  }

  /** Whether a request that the node reads now may have waited so long that its client has given up. */
  get isDelayed(): boolean {
    return this.#isDelayedAt(this.#clock.monotonic())
  }

  /** Starts the timer by which the queue learns of a busy or blocked event loop, and of a paused process. */
  watchEventLoop(): NodeJS.Timeout {
    this.#aliveMs = this.#clock.monotonic()
    let before = performance.eventLoopUtilization()
    return setInterval(() => {
      this.#utilization = performance.eventLoopUtilization(before).utilization
      before = performance.eventLoopUtilization()
      const nowMs = this.#clock.monotonic()
      // TCP doubles its pauses, so what the kernel has dropped during a stall arrives up to as long after it.
      if (this.#isStalled(nowMs))
        this.#delayedUntilMs = nowMs + Math.min(nowMs - this.#aliveMs, delayedMsMax)
      this.#aliveMs = nowMs
    }, patienceMsMin).unref()
  }

  /**
   * Resolves when the kernel holds no more connections, which closing a listener would reset. Node.js misses one that arrives
   * later in a tick, so the last tick must be short, and no batch starts meanwhile.
   */
  async acceptBacklog(timeoutMs: number): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs
    this.#holds++
    for (let nowMs = performance.now(); nowMs < deadlineMs;) {
      const [before, startMs] = [this.#accepted.all, nowMs]
      await nextTick()
      nowMs = performance.now()
      if (this.#accepted.all === before && nowMs < startMs + shortTickMs) break
    }
    this.#holds--
  }

  async #runHandshakes(address: string, waiting: (() => boolean)[]): Promise<void> {
    while (waiting.length > 0) {
      let left = Math.min(waiting.length, handshakesPerTick)
      await this.#join(`${address} handshakes`, left / handshakesPerTick)
      while (left > 0 && waiting.length > 0) if (waiting.pop()?.()) left--
    }
    this.#handshakes.delete(address)
  }

  #isDelayedAt(nowMs: number): boolean {
    const hasStalled = this.#isStalled(nowMs) || nowMs < this.#delayedUntilMs
    const isBusy = nowMs - (this.#busySinceMs ?? nowMs) >= patienceMsMin
    return hasStalled || isBusy || this.overload.isAcute
  }

  #isStalled(nowMs: number): boolean {
    return nowMs - this.#aliveMs > 2 * patienceMsMin
  }

  #join(client: string, load: number): Promise<BatchStart> {
    let batch = this.#batches.find((one) => hasRoom(one, client, load))
    if (batch === undefined) {
      const sinceMs = this.#clock.monotonic()
      batch = { load: 0, sinceMs, loadByClient: new Map(), start: Promise.withResolvers() }
      this.#batches.push(batch)
      this.#wake(sinceMs)
    }
    batch.load += load
    increaseCount(batch.loadByClient, client, load)
    return batch.start.promise
  }

  #wake(nowMs: number): void {
    if (this.#busySinceMs !== null) return
    this.#busySinceMs = nowMs
    this.#scheduleTick()
  }

  #scheduleTick(): void {
    setImmediate(() => this.#tick())
    // The coordinators start the keys of the batch at the end of the tick, and the links then send their messages. Neither step
    // waits for another poll for I/O.
    scheduleEndOfTick()
    scheduleEndOfTick()
  }

  #tick(): void {
    const nowMs = this.#clock.monotonic()
    const [batches, accepted] = [this.#batches, this.#accepted.inTick]
    this.ticks++
    this.#accepted.inTick = 0
    this.overload.noteTick(nowMs - (batches[0]?.sinceMs ?? nowMs), accepted, nowMs)
    const { waitMsMax } = this.overload
    while (nowMs - (batches[0]?.sinceMs ?? nowMs) > waitMsMax)
      batches.shift()?.start.resolve('expired')
    this.#floodedTicks = accepted >= (3 / 4) * acceptsPerTick ? this.#floodedTicks + 1 : 0
    const isHeld = this.#floodedTicks % (heldTicksMax + 1) !== 0 || this.#holds > 0
    if (!isHeld) batches.shift()?.start.resolve(this.#isDelayedAt(nowMs) ? 'delayed' : 'started')
    if (accepted > 0 || batches.length > 0) this.#scheduleTick()
    else this.#busySinceMs = null
  }
}

function clientOf({ group, address }: Party): string {
  return group === openGroup || group === strangers ? address : group
}

function hasRoom(batch: Batch, client: string, load: number): boolean {
  return batch.load + load <= batchLoadMax && (batch.loadByClient.get(client) ?? 0) + load <= 1
}
