import { mark } from '../../../core/coverage-marks.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Row } from '../../../storage/rows/row-codec.ts'
import type { Needs } from '../../../storage/rows/row-loader.ts'
import { staleContext, type Write, type WriteRules } from '../../../storage/versions/apply-write.ts'
import { addVector, copyOf } from '../../../storage/versions/version-vector.ts'
import { kindOfWrite, type WriteKind } from '../../../storage/versions/write-kind.ts'
import { objectBytesOf } from '../../config/object-bytes.ts'
import type { CoordinateRequest, Response } from '../../peers/codec/frames.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { StagedWrite } from '../../replica/local-replica.ts'
import { keyOf } from '../../replica/object-key.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { type FallbackPlan, Fallbacks, planFallbacks } from '../fallbacks.ts'
import { isMetBy, resolveQuorum } from '../quorum.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { ForwardedWrite } from './forwarded-write.ts'
import { acceptForwarded, mayCoordinate, toResponse } from './forwarding.ts'
import {
  cannotCoordinate,
  notStored,
  ringChanged,
  startedTooLate,
  timedOutBeforeStart
} from './write-errors.ts'
import {
  WriteOperation,
  type WriteOptions,
  type WritePlan,
  type WriteResult
} from './write-operation.ts'
import { WriteRoom } from './write-room.ts'

/** How this node takes part in a write. `forward` takes over if it has become unfit during a wait. */
interface Role {
  readonly asFallback: boolean
  readonly forward: ((left: WriteOptions) => Promise<WriteResult>) | undefined
}

/**
 * Coordinates a write in three steps: plan where it goes, stage it on this node, and replicate the
 * merged object. A node that is not a replica of the key, or whose disk is too slow, forwards the write instead.
 */
export class WriteCoordinator {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  /** Unfinished writes that peers have forwarded to this node. */
  readonly #forwarded = new Set<Promise<unknown>>()

  constructor(context: CoordinatorContext, reads: ReadCoordinator) {
    this.#context = context
    this.#reads = reads
  }

  /**
   * Errors: `quorum_unavailable`, `timeout`, `stale`, `too_many_siblings`, `overloaded`,
   * `bad_parameter`, `disk_full`.
   */
  write(key: ObjectKey, write: Write, options: WriteOptions): Promise<WriteResult> {
    this.#context.peers.noteClient()
    const startup = options.returnObject ? this.#context.standings.startupWait(key, null) : null
    if (startup === null) return this.#route(key, write, options)
    return startup.then(() => this.#route(key, write, options))
  }

  /** Coordinates a write for a peer. Errors: as `write`; DecodeError. */
  async answerForwarded(request: CoordinateRequest, memory: Hold): Promise<Response> {
    const key = keyOf(request.bucket, request.key)
    const { write, options, asFallback } = acceptForwarded(this.#context, key, request)
    const writing = this.#coordinate(key, write, { ...options, memory }, asFallback)
    this.#forwarded.add(writing)
    try {
      return toResponse(await writing)
    } finally {
      this.#forwarded.delete(writing)
    }
  }

  /** Resolves when the writes that peers have forwarded so far are finished. */
  async drainForwarded(): Promise<void> {
    await Promise.allSettled(this.#forwarded)
  }

  #route(key: ObjectKey, write: Write, options: WriteOptions): Promise<WriteResult> {
    const context = this.#context
    const forward = (left: WriteOptions) => {
      const here = (attempt: Write, rest: WriteOptions) =>
        this.#coordinate(key, attempt, rest, !context.replicasOf(key).includes(context.selfId))
      return new ForwardedWrite(context, key, write, left, here).run()
    }
    if (!this.#isFit(key, write, options, false)) return forward(options)
    return this.#coordinate(key, write, options, false, forward)
  }

  /** Whether this node can coordinate the write now, in the given role. */
  #isFit(key: ObjectKey, write: Write, options: WriteOptions, asFallback: boolean): boolean {
    const context = this.#context
    const hasRole = context.replicasOf(key).includes(context.selfId) !== asFallback
    return hasRole && context.store.hasRoom && mayCoordinate(context, key, write, options)
  }

  /** `forward` takes over if this node has become unfit while it read its rows. Without it, the write is refused then. */
  #coordinate(
    key: ObjectKey,
    write: Write,
    options: WriteOptions,
    asFallback: boolean,
    forward?: (left: WriteOptions) => Promise<WriteResult>
  ): Promise<WriteResult> {
    const start = (attempt: Write, given: WriteOptions) =>
      this.#start(key, attempt, given, { asFallback, forward })
    const writing = start(write, options)
    // A fallback coordinates only if no replica is reachable, so it cannot fetch the heads.
    if (write.headsOnly !== true || asFallback) return writing
    return writing.catch(async (thrown: unknown) => {
      if (AnnealError.from(thrown).code !== 'stale') throw thrown
      const deadlineMs = this.#context.clock.monotonic() + options.timeoutMs
      mark('a coordinator fetches the heads of a context')
      const resolved = await this.#fetchHeads(key, write, options)
      const timeoutMs = Math.ceil(deadlineMs - this.#context.clock.monotonic())
      if (timeoutMs <= 0) throw timedOutBeforeStart(options.timeoutMs)
      return start(resolved, { ...options, timeoutMs })
    })
  }

  /** Loads the rows, takes the room for the object, and stages the write. `reserved` is given after a wait for room. */
  #start(
    key: ObjectKey,
    write: Write,
    options: WriteOptions,
    role: Role,
    reserved?: WriteRoom
  ): Promise<WriteResult> {
    const { asFallback, forward } = role
    const room = reserved ?? new WriteRoom(this.#context, write, options.memory)
    let isLoaded = false
    const needs = this.#needsOf(key, write, asFallback, room)
    const writing = this.#whenLoaded(key, needs, options, (left) => {
      isLoaded = true
      const hasWaited = reserved !== undefined || left !== options
      if (hasWaited && !this.#isFit(key, write, left, asFallback)) {
        room.memory.release()
        return forward?.(left) ?? Promise.reject(this.#refusal(key, write, left, asFallback))
      }
      if (asFallback) room.valuesToLoad(this.#context.hintStore.heldFor(key))
      if (room.tryTake()) return this.#attempt(key, write, left, asFallback, room.memory)
      const again = (timeoutMs: number) =>
        this.#start(key, write, { ...left, timeoutMs }, role, room)
      return room.wait(left.timeoutMs).then(again)
    })
    if (reserved !== undefined) writing.catch(() => isLoaded || room.memory.release())
    return writing
  }

  #refusal(key: ObjectKey, write: Write, options: WriteOptions, asFallback: boolean): AnnealError {
    const { selfId, replicasOf } = this.#context
    if (replicasOf(key).includes(selfId) === asFallback) return ringChanged(selfId)
    if (mayCoordinate(this.#context, key, write, options)) return startedTooLate(selfId)
    return cannotCoordinate(selfId)
  }

  /** A replica reads its row and the hints for the replicas that are down. A fallback reads all hints for the key. */
  #needsOf(key: ObjectKey, write: Write, asFallback: boolean, room: WriteRoom): Needs {
    const { selfId, hints, hintStore, peers, replicasOf } = this.#context
    const values = (row: Row) => room.valuesToLoad(row.versions)
    if (hints === null) return { row: true, values }
    const isDown = (id: string) => id !== selfId && !peers.accepts(id, kindOfWrite(write))
    const targets = () =>
      asFallback ? [...hintStore.targets, ...replicasOf(key)] : replicasOf(key).filter(isDown)
    const systemRows = () => hintStore.rowsOf(targets(), key)
    return asFallback ? { row: false, systemRows } : { row: true, values, systemRows }
  }

  /**
   * Calls `start` when the rows are in memory: with `options` itself if there was no wait, and otherwise with the time
   * that is left. A write whose timeout expires first is never started.
   */
  #whenLoaded(
    key: ObjectKey,
    needs: Needs,
    options: WriteOptions,
    start: (left: WriteOptions) => Promise<WriteResult>
  ): Promise<WriteResult> {
    const { store, clock, timers } = this.#context
    let isStarted = false
    let afterWait: (() => Promise<WriteResult>) | null = null
    const writing = store.withRows(key, needs, () => {
      isStarted = true
      return afterWait === null ? start(options) : afterWait()
    })
    if (isStarted) return writing
    return new Promise((resolve, reject) => {
      const deadlineMs = clock.monotonic() + options.timeoutMs
      let isExpired = false
      const timer = timers.set(() => {
        isExpired = true
        reject(timedOutBeforeStart(options.timeoutMs))
      }, options.timeoutMs)
      afterWait = () => {
        timers.clear(timer)
        const timeoutMs = Math.ceil(deadlineMs - clock.monotonic())
        if (isExpired || timeoutMs <= 0) throw timedOutBeforeStart(options.timeoutMs)
        return start({ ...options, timeoutMs })
      }
      writing.then(resolve, (thrown: unknown) => {
        timers.clear(timer)
        reject(isStarted ? thrown : notStored(thrown))
      })
    })
  }

  #attempt(key: ObjectKey, write: Write, options: WriteOptions, asFallback: boolean, memory: Hold) {
    try {
      const plan = this.#plan(key, kindOfWrite(write), options, asFallback)
      const staged = this.#stage(plan, write)
      return new WriteOperation(this.#context, plan, staged, memory).run()
    } catch (thrown) {
      memory.release()
      const error = AnnealError.from(thrown)
      return Promise.reject(error.code === 'overloaded' ? notStored(error) : error)
    }
  }

  /** Throws before anything is stored if the quorum is out of reach. */
  #plan(key: ObjectKey, kind: WriteKind, options: WriteOptions, asFallback: boolean): WritePlan {
    const context = this.#context
    const { selfId, peers, hints, isUp } = context
    const { ring } = context.cluster
    const partition = context.partitionOf(key)
    const replicas = ring.replicas(partition)
    // The ring may have changed while the write waited.
    if (replicas.includes(selfId) === asFallback) throw ringChanged(selfId)
    const quorum = resolveQuorum(context, 'w', options.w, partition, replicas, options.localRegion)
    const acceptsWrites = (id: string) => id === selfId || peers.accepts(id, kind)
    const allAccept = replicas.every(acceptsWrites)
    let handoff: FallbackPlan | null = null
    if (hints !== null && (asFallback || !allAccept)) {
      const unused = options.sloppy ? Fallbacks.of(context, key, acceptsWrites) : null
      handoff = planFallbacks(replicas, { acceptsWrites, isUp }, unused, asFallback ? selfId : null)
    }
    const counts = (id: string) =>
      allAccept || acceptsWrites(id) || handoff?.fallbacks.has(id) || id === handoff?.own
    if (!isMetBy(quorum, counts)) {
      throw notStored(writeUnavailable(context, { kind, replicas, quorum, counts }))
    }
    return { key, kind, options, ring, replicas, quorum, acceptsWrites, asFallback, handoff }
  }

  /** Creates the new version and stages it, in one batch with the hints that this node keeps. */
  #stage({ key, options, asFallback, handoff }: WritePlan, write: Write): StagedWrite {
    const { local, hints, peers, selfId, config, clock, contextEntriesMax, expiryMsOf } =
      this.#context
    const rules: WriteRules = {
      mode: this.#context.modeOf(key),
      siblingsMax: config.limits.maxSiblings,
      contextEntriesMax,
      objectBytesMax: objectBytesOf(config.limits),
      nowMs: clock.now(),
      expiryMs: () => expiryMsOf(key)
    }
    // Check after taking the timestamp: a later pause cannot make the write look newer than it is.
    const isLate = options.notAfterMs !== undefined && clock.monotonic() > options.notAfterMs
    if (isLate || peers.wasPausedSince(options.wantedMs)) {
      mark('a write is not started after a pause')
      throw startedTooLate(selfId)
    }
    if (hints === null || handoff === null) return local.applyWrite(key, write, rules)
    const { own, kept } = handoff
    if (asFallback) return hints.applyWrite(key, write, rules, own === null ? kept : [own, ...kept])
    return local.applyWrite(key, write, rules, (versions) => hints.changes(kept, key, versions))
  }

  /**
   * Fetches the versions that a shortened context names, or their successors, from another replica.
   *
   * Errors: those of a read; `stale` if no reachable replica knows the heads.
   */
  async #fetchHeads(key: ObjectKey, write: Write, { timeoutMs, sloppy, memory }: WriteOptions) {
    const { local } = this.#context
    // A later timestamp would satisfy a read in an `lww` bucket, but it does not tell what the heads superseded.
    const atLeast = { context: write.context, headsOnly: true, timeMs: Number.POSITIVE_INFINITY }
    try {
      const { versions } = await this.#reads.read(key, {
        r: 'one',
        timeoutMs,
        sloppy,
        atLeast,
        memory
      })
      const received = versions.length === 0 ? null : await local.receive(key, versions, null)
      if (received?.kind === 'refused') throw staleContext()
      // The row may still not know a head: it drops a tombstone that it has collected, and with `lww` a loser.
      const context = copyOf(write.context)
      for (const { causalContext } of versions) addVector(context, causalContext)
      return { ...write, context, headsFetched: true }
    } catch (thrown) {
      throw AnnealError.from(thrown).code === 'stale' ? staleContext() : notStored(thrown)
    }
  }
}
