import { notReady } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { batches, sumOf } from '../../core/lists.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import { type Deadline, tooLate, withTimeLimit } from '../../core/waiting.ts'
import type { LeafCandidates } from '../../storage/merkle/leaf-listing.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type { PendingOutcome, ReceiveOutcome } from '../ingest/ingest.ts'
import type { Budget } from '../pacing/budget.ts'
import type { Pacer } from '../pacing/pacer.ts'
import type { SessionReplica } from './anti-entropy-replica.ts'
import { partitionOfLeaf } from './descent.ts'
import { candidateBytesMax } from './leaf-content.ts'
import type { PartitionLocks } from './partition-locks.ts'
import type {
  PartitionSnapshot,
  RowSlice,
  RowToShip,
  SessionScope,
  ShippedRow,
  SliceRequest
} from './session-ports.ts'

/** The parts of a node that all its sessions share. */
export interface SessionPorts {
  /** The local replica as the sessions of each scope see it, and the locks that those sessions share. */
  readonly scopes: Record<
    SessionScope,
    { readonly replica: SessionReplica; readonly locks: PartitionLocks }
  >
  readonly clock: Clock
  readonly timers: Timers
  readonly budget: Budget
  /** How long the peer has been connected. */
  readonly upForMs: (peer: string) => number
}

/** The target size of the rows in one page. A single row may be larger. */
export const rowsBytesMax = 192 * 1024

/** The number of partitions that are processed between two looks at the clock. */
const batchSize = 8
/** Listing a leaf costs at least as much as storing this many rows. */
const rowsPerListing = 2
/**
 * A session is recovery once it has moved more rows than this. Writes in flight make leaves differ in every session of a busy
 * cluster, but they are young, so a session does not move them.
 */
const routineRowsMax = 64
/** For this long after two nodes have connected, roots that differ show that one of them has missed writes. */
const returnMs = 10_000

/**
 * Paces and cancels the work of one session. A session awaits only this class, which charges the time between two calls
 * to the repair budget. After `stop`, every call rejects or never settles, so a cancelled session writes nothing.
 */
export class SessionWorker {
  readonly replica: SessionReplica
  readonly #ports: SessionPorts
  readonly #peer: string
  readonly #cancels = new Set<() => void>()
  #busySinceMs = 0
  #stopped = false
  /** The number of rows that the session may still move as routine work. It is negative during recovery. */
  #routineRows: number

  constructor(ports: SessionPorts, peer: string, scope: SessionScope, catchesUp: boolean) {
    this.replica = ports.scopes[scope].replica
    this.#ports = ports
    this.#peer = peer
    this.#routineRows = catchesUp ? -1 : routineRowsMax
  }

  get isStopped(): boolean {
    return this.#stopped
  }

  /** Makes the session recovery if one of the two nodes has just returned. Its descent then need not wait for the first rows. */
  noteDifferentRoots(): void {
    if (this.#ports.upForMs(this.#peer) < returnMs) this.#routineRows = -1
  }

  get #pacer(): Pacer {
    const { routine, recovery } = this.#ports.budget
    return this.#routineRows < 0 ? recovery : routine
  }

  /** The size at which a page of a fill ends. Large pages cost less for each row, but would be bursts at a low rate. */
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
    await this.#pacer.sleep()
    this.checkRunning()
    this.#busySinceMs = this.#ports.clock.monotonic()
  }

  /** Charges the time since the session last resumed. */
  suspend(): void {
    this.#pacer.worked(this.#busySinceMs)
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
    if (this.#ports.clock.monotonic() < this.#busySinceMs + this.#pacer.tickMs) return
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
    const { budget } = this.#ports
    if (this.replica.scope === 'consistentKeys')
      return budget.takeForVotes(bytes, this.#peer, isWanted)
    return budget.take(bytes, this.#peer, isWanted)
  }

  /**
   * Copies the loaded trees, in the given order. It does not sleep, because every write between the snapshots of the two
   * sides makes a leaf differ.
   */
  snapshots(partitions: readonly number[]) {
    const { clock, timers } = this.#ports
    return this.run(async () => {
      const trees: (PartitionSnapshot | null)[] = []
      let sinceMs = clock.monotonic()
      for (const batch of batches(partitions, batchSize)) {
        this.checkRunning()
        trees.push(...(await this.replica.snapshots(batch)))
        if (clock.monotonic() < sinceMs + this.#pacer.tickMs) continue
        await new Promise<void>((resolve) => timers.atEndOfTick(resolve))
        sinceMs = clock.monotonic()
      }
      return new Map(trees.filter((tree) => tree !== null).map((tree) => [tree.partition, tree]))
    })
  }

  /** Recomputes a tree from the rows, and returns their number. That is routine work, and is charged although another thread does it. */
  verify(partition: number): Promise<number> {
    const { clock, budget } = this.#ports
    return this.run(async () => {
      let sinceMs = clock.monotonic()
      const giveWay = async () => {
        sinceMs = await budget.routine.giveWay(sinceMs)
        this.checkRunning()
      }
      const rows = await this.replica.verify(partition, giveWay)
      await giveWay()
      return rows
    })
  }

  /** Lists ascending leaves. */
  list(leaves: readonly number[]) {
    const list = ([partition, group]: [number, number[]]) => {
      const indexes = group.map((leaf) => leaf % leavesPerPartition)
      return this.replica.list(partition, indexes)
    }
    // Partitions are read together, because each read takes several ticks, however few rows it finds.
    const listAll = async (some: number[]) =>
      (await Promise.all(Array.from(Map.groupBy(some, partitionOfLeaf), list))).flat()
    const groups = batches(leaves, this.#pacer.rowsAtOnce / rowsPerListing)
    return this.run(() => this.#paced(groups, listAll))
  }

  /**
   * Returns the keys that this node has logged since its last proof with the peer, for each of the first ascending leaves. It
   * stops at `candidateBytesMax`. If the first leaf alone has more, that leaf gets no key.
   */
  async loggedKeys(leaves: readonly number[]): Promise<ObjectKey[][]> {
    const logged: ObjectKey[][] = []
    let room = candidateBytesMax
    const pace = () => this.giveWay()
    for (const [partition, group] of Map.groupBy(leaves, partitionOfLeaf)) {
      const wanted = { partition, leaves: group.map((leaf) => leaf % leavesPerPartition) }
      const found = await this.replica.loggedKeys(this.#peer, wanted, room, pace)
      logged.push(...found)
      if (found.length < group.length) return logged.length > 0 ? logged : [[]]
      room -= sumOf(found.flat(), ({ row }) => row.length)
      await pace()
    }
    return logged
  }

  /** Lists the candidates of some leaves. */
  lookUp(leaves: readonly LeafCandidates[]) {
    const { rowsAtOnce } = this.#pacer
    const parts = batches(leaves, rowsAtOnce, ({ candidates }) => candidates.length)
    return this.run(() => this.#paced(parts, (part) => this.replica.lookUp(part)))
  }

  async read(wanted: readonly RowToShip[]) {
    if (wanted.length === 0) return []
    this.#routineRows -= wanted.length
    const parts = batches(wanted, this.#pacer.rowsAtOnce)
    return this.run(() => this.#paced(parts, (batch) => this.replica.readRows(batch)))
  }

  /** Reads the rows of some leaves in key order, a page at a time. */
  async *pages(
    request: Omit<SliceRequest, 'from' | 'bytesMax'>
  ): AsyncGenerator<readonly ShippedRow[]> {
    const { clock } = this.#ports
    let from: Buffer | null = null
    do {
      const { rows, next } = await this.run(async (): Promise<RowSlice> => {
        const sinceMs = clock.monotonic()
        const slice = await this.replica.slice({ ...request, from, bytesMax: this.pageBytes })
        this.#routineRows -= slice.rows.length
        await this.#pacer.giveWay(sinceMs)
        return slice
      })
      from = next
      if (rows.length > 0) yield rows
    } while (from !== null)
  }

  /** Merges the peer's rows into the replica, and waits for the peer checks that they need. */
  async ingest(rows: readonly ShippedRow[], catchesUp: boolean): Promise<ReceiveOutcome[]> {
    if (rows.length === 0) return []
    this.#routineRows -= rows.length
    const ingest = (batch: ShippedRow[]) =>
      this.replica.receive(batch, this.#peer, () => !this.#stopped, catchesUp)
    return this.run(async () => {
      const outcomes = await this.#paced(batches(rows, this.#pacer.rowsAtOnce), ingest)
      return outcomes.every(isDecided) ? outcomes : Promise.all(outcomes)
    })
  }

  /** Quarantines the versions `dots[i]` of each row `rows[i]`. */
  async quarantine(rows: readonly ShippedRow[], dots: readonly (readonly Dot[])[]): Promise<void> {
    if (dots.length === 0) return
    await this.run(async () => {
      for (const [i, { key }] of rows.entries()) {
        this.checkRunning()
        if (dots[i]?.length) await this.replica.quarantine(key, dots[i])
      }
    })
  }

  async #paced<Part, Result>(
    parts: Iterable<Part>,
    work: (part: Part) => Promise<readonly Result[]>
  ): Promise<Result[]> {
    const { clock } = this.#ports
    const results: Result[] = []
    let sinceMs = clock.monotonic()
    for (const part of parts) {
      this.checkRunning()
      for (const result of await work(part)) results.push(result)
      sinceMs = await this.#pacer.giveWay(sinceMs)
    }
    return results
  }
}

function isDecided(outcome: PendingOutcome): outcome is ReceiveOutcome {
  return !(outcome instanceof Promise)
}
