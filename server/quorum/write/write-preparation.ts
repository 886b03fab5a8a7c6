import { AnnealError } from '../../../core/errors.ts'
import { noteWait, traceDisk } from '../../../core/trace.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { Row } from '../../../storage/rows/row-codec.ts'
import type { Needs } from '../../../storage/rows/row-loader.ts'
import { bucketDropped, bucketNameOf } from '../../../storage/rows/stored-bucket.ts'
import { superseding, withoutStamp } from '../../../storage/versions/write.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { confirmDocument } from './confirm-document.ts'
import { fetchHeads } from './fetch-heads.ts'
import { type CoordinatorRole, isFit, mayCoordinate, roleFor } from './fitness.ts'
import type { KeyWrite } from './key-write.ts'
import {
  cannotCoordinate,
  notStored,
  ringChanged,
  startedTooLate,
  timedOutBeforeStart
} from './write-errors.ts'
import { WriteRoom } from './write-room.ts'

/** Starts a write, without an `await`. It gets the write with the time that is left, and must release `memory` in the end. */
type StartWrite<T> = (write: KeyWrite, memory: Hold) => T

type Progress<T> = { readonly started: T } | 'lacks room' | 'lacks heads'

/**
 * Waits until this node can start a write: for its rows, for memory, and for the versions that a shortened context names.
 * The ring, the row and the node's standing can change during any of these waits, so all checks are repeated after each.
 */
export class WritePreparation {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  readonly #role: CoordinatorRole
  #write: KeyWrite
  #room: WriteRoom
  #deadlineMs: number
  /** Until the first wait, the caller's check that this node may coordinate the write still holds. */
  #hasWaited: boolean
  #hasExpired = false

  constructor(
    context: CoordinatorContext,
    reads: ReadCoordinator,
    write: KeyWrite,
    role: CoordinatorRole
  ) {
    this.#context = context
    this.#reads = reads
    this.#role = role
    // A patch may have waited for its group.
    this.#hasWaited = write.change.kind === 'patch'
    this.#write = write
    this.#room = new WriteRoom(context, write)
    this.#deadlineMs = context.clock.monotonic() + write.timeoutMs
  }

  /** Calls `start` while the rows of the write are in memory. After an error, nothing is stored and nothing will be. */
  async whenReady<T>(start: StartWrite<T>): Promise<T> {
    const { store, documentTurns } = this.#context
    const isPatch = this.#write.change.kind === 'patch'
    const attempt = () => {
      const loading = store.withRows(this.#write.key, this.#needs(), () => this.#tryToStart(start))
      return loading instanceof Promise ? this.#waitForRows(loading) : loading
    }
    try {
      if (isPatch && this.#role === 'replica') {
        const confirmation = await confirmDocument(this.#context, this.#reads, this.#write)
        this.#write = { ...this.#write, confirmation }
      }
      const { onlyStamp, readQuorum } = this.#write
      if (onlyStamp && readQuorum !== undefined) await this.#readForDelete(readQuorum)
      for (;;) {
        const running = documentTurns.run(isPatch ? this.#room.objectBytes : 0, attempt)
        const progress = running instanceof Promise ? await running : running
        if (typeof progress !== 'string') return progress.started
        this.#hasWaited = true
        if (progress === 'lacks room') await this.#room.wait(this.#withTimeLeft().timeoutMs)
        else await this.#fetchHeads()
      }
    } catch (thrown) {
      this.#room.memory.release()
      const error = AnnealError.from(thrown)
      // After a refusal of a stamped write, its sender must still consider the other attempts.
      throw error.code === 'overloaded' || this.#write.change.kind === 'stamped'
        ? notStored(error)
        : error
    }
  }

  #tryToStart<T>(start: StartWrite<T>): Progress<T> {
    const context = this.#context
    const role = this.#role
    const write = this.#withTimeLeft()
    const { key, change } = write
    const { selfId, store, watermarks, partitionOf } = context
    const { generations } = context.cluster
    if (generations.isDropped(key.bucket) || generations.isFenced(key.bucket, 'newWrites'))
      throw notStored(bucketDropped(bucketNameOf(key.bucket)))
    if (this.#hasWaited && !isFit(context, write, role)) {
      if (roleFor(context, key) !== role) throw ringChanged(selfId)
      throw mayCoordinate(context, write) ? startedTooLate(selfId) : cannotCoordinate(selfId)
    }
    if (role === 'fallback') {
      // A fallback can neither stamp a write nor tell whether a stamp is still valid.
      if (write.onlyStamp || change.kind === 'stamped') throw ringChanged(selfId)
      this.#room.noteHeld(context.hintStore.heldFor(key))
    }
    if (!this.#room.tryTake()) return 'lacks room'
    // Forgets the key's stamps below the watermark. Each of them has reached this row, or will never be stored.
    store.dotGenerator.closeStamps(key, ({ dot }) => watermarks.atOrBelow(partitionOf(key), dot))
    try {
      return { started: start(write, this.#room.memory) }
    } catch (thrown) {
      // A fallback coordinates only if no replica is reachable, so it cannot fetch the heads.
      const mayFetch =
        change.kind !== 'stamped' && change.contextExtent === 'heads' && role === 'replica'
      if (mayFetch && AnnealError.from(thrown).code === 'stale') return 'lacks heads'
      throw thrown
    }
  }

  /** A replica reads its row and the hints for the replicas that are down. A fallback reads all hints for the key. */
  #needs(): Needs {
    const { selfId, hints, hintStore, peers, replicasOf } = this.#context
    const { key, change, onlyStamp } = this.#write
    if (onlyStamp) return { row: true }
    const asFallback = this.#role === 'fallback'
    const values = (row: Row) => this.#room.noteHeld(row.versions)
    if (hints === null) return { row: true, values }
    const isDown = (id: string) => id !== selfId && !peers.accepts(id, kindOfWrite(change))
    const targets = () =>
      asFallback ? [...hintStore.targets, ...replicasOf(key)] : replicasOf(key).filter(isDown)
    const systemRows = () => hintStore.rowsOf(targets(), key)
    return asFallback ? { row: false, systemRows } : { row: true, values, systemRows }
  }

  /** Errors: `timeout` at the deadline. The rows may still arrive afterwards, but the write then never starts. */
  async #waitForRows<T>(loading: Promise<T>): Promise<T> {
    const { deadlines, selfId } = this.#context
    const { trace, timeoutMs } = this.#write
    const expiry = Promise.withResolvers<never>()
    const timer = deadlines.deadline(() => {
      // A timer can fire before the clock shows its time. The client is told that nothing was written, so that must stay true.
      this.#hasExpired = true
      expiry.reject(timedOutBeforeStart(timeoutMs))
    }, this.#leftMs)
    this.#hasWaited = true
    noteWait(trace, selfId)
    try {
      // If the write has started before the timer fires, `loading` has settled first and wins.
      return await Promise.race([traceDisk(trace, loading), expiry.promise])
    } finally {
      timer.cancel()
    }
  }

  /**
   * Lets a forwarded delete supersede what a read finds. The read uses no fallbacks: this node may be cut off from replicas
   * that the forwarding node can reach. After a failure, that node reads for itself.
   */
  async #readForDelete(r: QuorumSpec): Promise<void> {
    const { key, change, timeoutMs, memory } = this.#write
    this.#hasWaited = true
    const { versions } = await this.#reads
      .read(key, { r, timeoutMs, sloppy: false, atLeast: null, memory })
      .catch(() => Promise.reject(cannotCoordinate(this.#context.selfId)))
    this.#write = { ...this.#write, change: superseding(withoutStamp(change), versions) }
  }

  async #fetchHeads(): Promise<void> {
    const write = this.#withTimeLeft()
    // The read may need the memory that the write has reserved.
    this.#room.memory.release()
    this.#room = new WriteRoom(this.#context, write)
    this.#write = { ...this.#write, change: await fetchHeads(this.#context, this.#reads, write) }
  }

  get #leftMs(): number {
    return Math.max(0, Math.ceil(this.#deadlineMs - this.#context.clock.monotonic()))
  }

  /** Errors: `timeout` if no time is left. */
  #withTimeLeft(): KeyWrite {
    if (!this.#hasWaited) return this.#write
    const timeoutMs = this.#leftMs
    if (timeoutMs === 0 || this.#hasExpired) throw timedOutBeforeStart(this.#write.timeoutMs)
    return { ...this.#write, timeoutMs }
  }
}
