import { setImmediate as nextTick } from 'node:timers/promises'
import { getOrCreate, increaseCount } from '../../core/maps.ts'
import type { Clock } from '../../core/ports.ts'
import { openGroup, strangers } from '../process/fair-share.ts'
import { acceptsPerTick } from '../process/client-port.ts'
import type { Party } from '../process/party-usage.ts'
import { scheduleEndOfTick } from '../process/system-ports.ts'

/** The replicas work on one batch while this node starts the next. */
export const requestsPerTick = 32
/** A value of this size costs as much as a full batch of small ones. */
const bytesPerTick = 256 * 1024
/** What each further key of a pipeline costs, compared with a request of its own. */
const furtherKeyCost = 1 / 4
/** This many TLS handshakes cost as much as a full batch. */
const handshakesPerTick = 4
/** One client fills at most half of a batch, so that its backlog does not delay the others. */
const batchLoadMax = 2

/** A batch lets this many ticks pass that find the kernel's queue long, so that a node accepts more than it serves. */
const heldTicksMax = 2
const shortTickMs = 0.2
/** An overloaded node refuses a request that would wait longer than this. */
const waitMsMax = 100
/** It gives up the requests that have waited this long, which it has admitted before the overload. */
const expiredMs = 500
/** A request needs about six ticks, so an overloaded node with longer ticks than this halves its batches. */
const longTickMs = 40
/** The overload ends this long after its last sign. */
const overloadLastsMs = 2000
/** A client may have given up after a wait of this length. */
export const patienceMsMin = 250

interface Batch {
  load: number
  /** The share of the usual size that this batch may have. */
  readonly size: number
  readonly sinceMs: number
  readonly loadByClient: Map<string, number>
  readonly start: PromiseWithResolvers<'started' | 'expired'>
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
 * The node finishes its peers' requests in every tick, so a surplus collects here. Patient clients may let the queue grow.
 * Once a client has given up in it, the node is overloaded, and keeps the queue short. See docs/decisions/0113-overload.md.
 * All times are monotonic.
 */
export class TickQueue {
  /** Counts the ticks in which this queue had work. The event loop polls the sockets between two of them. */
  ticks = 0
  readonly #clock: Clock
  readonly #batches: Batch[] = []
  /** By address, the newest last. */
  readonly #handshakes = new Map<string, (() => boolean)[]>()
  /** When the batches of the last `waitMsMax` have started. */
  readonly #startsMs: number[] = []
  /** Since when every tick has left work waiting or has accepted a connection. Null if no tick is scheduled. */
  #busySinceMs: number | null = null
  #overloadedUntilMs = -Infinity
  /** The connections since the start, and since the last tick. */
  readonly #accepted = { all: 0, inTick: 0 }
  #heldTicks = 0
  /** The time between the starts of the last two batches. */
  #tickMs = 0
  /** The running calls of `acceptBacklog`. */
  #holds = 0
  /** When `watchForStalls` last saw the event loop run, and when it saw the end of a stall. */
  #aliveMs = Infinity
  #stalledMs = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Resolves when the caller's batch starts, or has waited too long in an overload. `load` is at most 1. */
  join(party: Party, load: number): Promise<'started' | 'expired'> {
    return this.#join(clientOf(party), load)
  }

  /**
   * Calls `begin` when a TLS handshake may begin. It returns false if its connection has ended. The handshakes of an address
   * take one place in the queue, and the newest goes first, because in a long line the oldest have lost their clients.
   */
  queueHandshake({ address }: Party, begin: () => boolean): void {
    const waiting = getOrCreate(this.#handshakes, address, () => [])
    if (waiting.push(begin) === 1) void this.#runHandshakes(address, waiting)
  }

  /** Notes a new connection. More may wait in the kernel, where no limit sees them. */
  noteAccept(): void {
    this.#accepted.all++
    this.#accepted.inTick++
    this.#wake()
  }

  /** Notes that a client has given up, or that a limit has refused it. That shows an overload if work is waiting. */
  noteUnserved(): void {
    if (this.#batches.length > 0)
      this.#overloadedUntilMs = this.#clock.monotonic() + overloadLastsMs
  }

  get isOverloaded(): boolean {
    return this.#clock.monotonic() < this.#overloadedUntilMs
  }

  /** Whether the node must refuse a further request of this party. A party that has little in the queue may wait twice as long. */
  refuses(party: Party): boolean {
    if (!this.isOverloaded) return false
    const client = clientOf(party)
    const ahead = { batches: 0, ownLoad: 0 }
    for (const batch of this.#batches) {
      if (hasRoom(batch, client, loadOf(0))) break
      ahead.batches++
      ahead.ownLoad += batch.loadByClient.get(client) ?? 0
    }
    // As many batches will start in the next `waitMsMax` as in the last.
    const isFull = ahead.batches > (ahead.ownLoad < 1 / 2 ? 2 : 1) * this.#startsMs.length
    if (isFull) this.noteUnserved()
    return isFull
  }

  /** Whether a request that the node reads now may have waited so long that its client has given up. */
  get isBehind(): boolean {
    const nowMs = this.#clock.monotonic()
    const hasStalled = this.#isStalled(nowMs) || nowMs - this.#stalledMs < 2 * patienceMsMin
    const isBusy = nowMs - (this.#busySinceMs ?? nowMs) >= patienceMsMin
    return hasStalled || isBusy || this.isOverloaded
  }

  /** Starts the timer by which `isBehind` learns of a blocked event loop or a paused process. */
  watchForStalls(): NodeJS.Timeout {
    this.#aliveMs = this.#clock.monotonic()
    return setInterval(() => {
      const nowMs = this.#clock.monotonic()
      if (this.#isStalled(nowMs)) this.#stalledMs = nowMs
      this.#aliveMs = nowMs
    }, patienceMsMin).unref()
  }

  /**
   * Resolves when the kernel holds no more connections, which closing a listener would reset. Node.js misses one that arrives
   * later in a tick, so the last tick must be short, and no batch starts meanwhile.
   */
  async acceptBacklog(timeoutMs: number): Promise<void> {
    const deadlineMs = this.#clock.monotonic() + timeoutMs
    this.#holds++
    for (let nowMs = this.#clock.monotonic(); nowMs < deadlineMs; ) {
      const [before, startMs] = [this.#accepted.all, nowMs]
      await nextTick()
      nowMs = this.#clock.monotonic()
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

  #isStalled(nowMs: number): boolean {
    return nowMs - this.#aliveMs > 2 * patienceMsMin
  }

  #join(client: string, load: number): Promise<'started' | 'expired'> {
    let batch = this.#batches.find((one) => hasRoom(one, client, load))
    if (batch === undefined) {
      const sinceMs = this.#clock.monotonic()
      const size = this.isOverloaded && this.#tickMs > longTickMs ? 1 / 2 : 1
      batch = { load: 0, size, sinceMs, loadByClient: new Map(), start: Promise.withResolvers() }
      this.#batches.push(batch)
      this.#wake()
    }
    batch.load += load
    increaseCount(batch.loadByClient, client, load)
    return batch.start.promise
  }

  #wake(): void {
    if (this.#busySinceMs !== null) return
    this.#busySinceMs = this.#clock.monotonic()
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
    while (this.isOverloaded && nowMs - (batches[0]?.sinceMs ?? nowMs) > expiredMs)
      batches.shift()?.start.resolve('expired')
    const isFlooded = accepted >= (3 / 4) * acceptsPerTick && this.#heldTicks < heldTicksMax
    this.#heldTicks = isFlooded ? this.#heldTicks + 1 : 0
    if (batches.length > 0 && !isFlooded && this.#holds === 0) {
      batches.shift()?.start.resolve('started')
      this.#tickMs = nowMs - (this.#startsMs.at(-1) ?? nowMs)
      this.#startsMs.push(nowMs)
      while ((this.#startsMs[0] ?? nowMs) < nowMs - waitMsMax) this.#startsMs.shift()
    }
    if (accepted > 0 || batches.length > 0) this.#scheduleTick()
    else this.#busySinceMs = null
  }
}

function clientOf({ group, address }: Party): string {
  return group === openGroup || group === strangers ? address : group
}

function hasRoom(batch: Batch, client: string, load: number): boolean {
  const own = batch.loadByClient.get(client) ?? 0
  return batch.load + load <= batch.size * batchLoadMax && own + load <= batch.size
}
