import { assert } from '../../core/assert.ts'
import { notReady } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import { type Deadline, tooLate, withTimeLimit } from '../../core/waiting.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type { PendingOutcome, ReceiveOutcome } from '../ingest/ingest.ts'
import type { Budget } from '../pacing/budget.ts'
import type { SessionReplica } from './anti-entropy-replica.ts'
import { rowsBytesMax } from './messages.ts'
import type { PartitionLocks } from './partition-locks.ts'
import type { RowToShip, ShippedRow, SliceRequest } from './session-replica.ts'
import { partitionOfLeaf } from './tree-nodes.ts'

/** The parts of a node that all its sessions share. */
export interface SessionPorts {
  readonly replica: SessionReplica
  readonly locks: PartitionLocks
  readonly clock: Clock
  readonly timers: Timers
  readonly budget: Budget
}

/** The number of partitions that are processed between two looks at the clock. */
const batchSize = 8
/** An estimate of the processor time for listing the differing leaves of one partition. */
const listingMs = 2
/**
 * The partitions that urgent repair lists at once. On a busy node, the longest sleep follows each listing,
 * however little it reads. A restarted replica differs in all partitions. If it listed them one at a time, it would not
 * vote for half a minute.
 */
const urgentListings = 16

/**
 * Paces and cancels the work of one session. A session awaits only this class, which charges the time between two calls
 * to the repair budget. After `stop`, every call rejects or never settles, so a cancelled session writes nothing.
 */
export class SessionWorker {
  readonly #ports: SessionPorts
  readonly #peer: string
  readonly #cancels = new Set<() => void>()
  readonly #ingesting = new Mutex()
  readonly #listing = new Mutex()
  readonly #slicing = new Mutex()
  #busySinceMs = 0
  #stopped = false

  constructor(ports: SessionPorts, peer: string) {
    this.#ports = ports
    this.#peer = peer
  }

  get isStopped(): boolean {
    return this.#stopped
  }

  /** The size at which a page of a stream ends. Large pages cost less for each row, but would be bursts at a low rate. */
  get pageBytes(): number {
    return this.#ports.budget.isAmpleFor(this.#peer) ? 4 * rowsBytesMax : rowsBytesMax
  }

  stop(): void {
    this.#stopped = true
    for (const cancel of this.#cancels) cancel()
  }

  /** Errors: `not_ready` after `stop`. */
  checkRunning(): void {
    if (this.#stopped) throw notReady('the anti-entropy session has ended')
  }

  /** Resolves in a later tick, when repair may use the processor. */
  async resume(): Promise<void> {
    this.checkRunning()
    await this.#ports.budget.sleep()
    this.checkRunning()
    this.#busySinceMs = this.#ports.clock.monotonic()
  }

  /** Charges the time since the session last resumed. */
  suspend(): void {
    this.#ports.budget.worked(this.#busySinceMs)
    this.#busySinceMs = this.#ports.clock.monotonic()
  }

  /** Suspends the session while `operation` runs. */
  async run<T>(operation: () => Promise<T>): Promise<T> {
    this.checkRunning()
    this.suspend()
    const result = await operation()
    await this.resume()
    return result
  }

  /** Yields to the event loop if the session has used up its tick. */
  async giveWay(): Promise<void> {
    if (this.#ports.clock.monotonic() < this.#busySinceMs + this.#ports.budget.tickMs) return
    this.suspend()
    await this.resume()
  }

  /** Sets a timer that `stop` cancels. */
  deadline(callback: () => void, delayMs: number): Deadline {
    const { timers } = this.#ports
    const handle = timers.set(() => {
      this.#cancels.delete(cancel)
      callback()
    }, delayMs)
    const cancel = () => {
      timers.clear(handle)
      this.#cancels.delete(cancel)
    }
    this.#cancels.add(cancel)
    return { cancel }
  }

  sleep(delayMs: number): Promise<void> {
    return this.run(() => new Promise((resolve) => this.deadline(resolve, delayMs)))
  }

  /** Takes `bytes` from the repair budget. Resolves with false if that takes longer than `timeoutMs`. */
  reserve(bytes: number, timeoutMs = Infinity): Promise<boolean> {
    return this.run(async () => {
      let isWaiting = true
      const granted = this.#take(bytes, () => isWaiting && !this.#stopped)
      const result = await withTimeLimit(this, timeoutMs, granted)
      isWaiting = false
      return result !== tooLate
    })
  }

  /** Charges bytes that have already moved. The next reservation waits for them. */
  charge(bytes: number): void {
    void this.#take(bytes, () => true)
  }

  #take(bytes: number, isWanted: () => boolean): Promise<void> {
    const { budget, replica } = this.#ports
    if (replica.isForVotes) return budget.takeForVotes(bytes, this.#peer, isWanted)
    return budget.take(bytes, this.#peer, isWanted)
  }

  /**
   * Copies the loaded trees, in the given order. It does not sleep, because every write between the snapshots of the two
   * sides makes a leaf differ.
   */
  snapshots(partitions: readonly number[]) {
    const copy = (batch: number[]) => this.#ports.replica.snapshots(batch)
    return this.run(async () => {
      const trees = await this.#paced(batches(partitions, batchSize), copy, 0)
      return new Map(trees.filter((tree) => tree !== null).map((tree) => [tree.partition, tree]))
    })
  }

  /** Lists ascending leaves for one request at a time, so that each listing is fresh when it is compared. */
  list(leaves: readonly number[]) {
    const list = ([partition, group]: [number, number[]]) => {
      const indexes = group.map((leaf) => leaf % leavesPerPartition)
      return this.#ports.replica.list(partition, indexes)
    }
    // Partitions are read together, because each read takes several ticks, however few rows it finds.
    const { isBusy, isUrgent, tickMs } = this.#ports.budget
    const usual = isBusy ? Math.ceil(tickMs / listingMs) : batchSize
    const atOnce = isBusy && isUrgent ? urgentListings : usual
    const groups = batches(Map.groupBy(leaves, partitionOfLeaf), atOnce)
    const listAll = async (some: [number, number[]][]) => (await Promise.all(some.map(list))).flat()
    return this.run(() => this.#listing.inside(() => this.#paced(groups, listAll)))
  }

  async read(wanted: readonly RowToShip[]) {
    if (wanted.length === 0) return []
    const { replica, budget } = this.#ports
    const parts = batches(wanted, budget.rowsAtOnce)
    return this.run(() => this.#paced(parts, (batch) => replica.readRows(batch)))
  }

  /** Reads one slice at a time, so that rows are shipped in key order. */
  slice(request: SliceRequest) {
    const { replica, budget, clock } = this.#ports
    const read = async () => {
      const sinceMs = clock.monotonic()
      const slice = await replica.slice(request)
      await budget.giveWay(sinceMs)
      return slice
    }
    budget.noteStream()
    return this.run(() => this.#slicing.inside(read))
  }

  /**
   * Ingests one message at a time. Concurrent messages would all finish together and leave the node idle until the next
   * ones arrive. A message that waits for a peer check lets the others pass.
   */
  ingest(rows: Iterable<ShippedRow>, catchesUp: boolean): Promise<ReceiveOutcome[]> {
    const ingest = async (batch: readonly ShippedRow[]) => {
      if (batch[0]?.isStreamed) this.#ports.budget.noteStream()
      const outcomes = await this.#ports.replica.receive(
        batch,
        this.#peer,
        () => !this.#stopped,
        catchesUp
      )
      return outcomes.every(isDecided) ? outcomes : this.#ingesting.outside(Promise.all(outcomes))
    }
    const parts = batches(rows, this.#ports.budget.rowsAtOnce)
    return this.run(() => this.#ingesting.inside(() => this.#paced(parts, ingest)))
  }

  /** Quarantines the versions `dots[i]` of each row `rows[i]`. */
  async quarantine(rows: readonly ShippedRow[], dots: readonly (readonly Dot[])[]): Promise<void> {
    if (dots.length === 0) return
    await this.run(async () => {
      for (const [i, { key }] of rows.entries()) {
        this.checkRunning()
        if (dots[i]?.length) await this.#ports.replica.quarantine(key, dots[i])
      }
    })
  }

  async #paced<Part, Result>(
    parts: Iterable<Part>,
    work: (part: Part) => Promise<readonly Result[]>,
    sleepPerWorkMax?: number
  ): Promise<Result[]> {
    const { clock, budget } = this.#ports
    const results: Result[] = []
    let sinceMs = clock.monotonic()
    for (const part of parts) {
      this.checkRunning()
      for (const result of await work(part)) results.push(result)
      sinceMs = await budget.giveWay(sinceMs, sleepPerWorkMax)
    }
    return results
  }
}

function isDecided(outcome: PendingOutcome): outcome is ReceiveOutcome {
  return !(outcome instanceof Promise)
}

/** Ends a batch as soon as the weights of its items add up to `size`. */
export function* batches<T>(
  items: Iterable<T>,
  size: number,
  weightOf = (_: T) => 1
): Generator<T[]> {
  let batch: T[] = []
  let weight = 0
  for (const item of items) {
    batch.push(item)
    weight += weightOf(item)
    if (weight < size) continue
    yield batch
    batch = []
    weight = 0
  }
  if (batch.length > 0) yield batch
}

/** A first-in, first-out lock for async work. */
class Mutex {
  #taken = false
  readonly #waiting: (() => void)[] = []

  /** Runs `work` while holding the lock. */
  async inside<T>(work: () => Promise<T>): Promise<T> {
    await this.#enter()
    try {
      return await work()
    } finally {
      this.#leave()
    }
  }

  /** Releases the held lock until `awaited` settles. */
  async outside<T>(awaited: Promise<T>): Promise<T> {
    this.#leave()
    try {
      return await awaited
    } finally {
      await this.#enter()
    }
  }

  async #enter(): Promise<void> {
    if (this.#taken) await new Promise<void>((resolve) => this.#waiting.push(resolve))
    this.#taken = true
  }

  #leave(): void {
    assert(this.#taken, 'only a held lock is released')
    const next = this.#waiting.shift()
    if (next === undefined) this.#taken = false
    else next()
  }
}
