import { mark } from '../../../core/coverage-marks.ts'
import { AnnealError } from '../../../core/errors.ts'
import { documentBytesMax } from '../../../core/limits.ts'
import type { Deadline } from '../../../core/tick.ts'
import { noteWait, traceDisk } from '../../../core/trace.ts'
import { isAtOrBelow } from '../../../repair/tombstones/watermark-vector.ts'
import { isMetBy } from '../../../ring/quorum.ts'
import { applyPatches } from '../../../storage/documents/apply-patches.ts'
import { isRemoval } from '../../../storage/documents/patch.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Row } from '../../../storage/rows/row-codec.ts'
import type { Needs } from '../../../storage/rows/row-loader.ts'
import { bucketDropped, bucketNameOf, modeOf, typeOf } from '../../../storage/rows/stored-bucket.ts'
import {
  applyStamped,
  applyWrite,
  checkHeads,
  staleContext,
  stampWrite,
  type WriteRules
} from '../../../storage/versions/apply-write.ts'
import { isKnown } from '../../../storage/versions/merge.ts'
import type { WriteStamp } from '../../../storage/versions/stamp.ts'
import { contextOf, type Versions } from '../../../storage/versions/version.ts'
import type { Dot } from '../../../storage/versions/version-vector.ts'
import { addVector, copyOf, covers, descends } from '../../../storage/versions/version-vector.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import { objectBytesOf } from '../../config/object-bytes.ts'
import type { CreateVersion, StagedWrite } from '../../replica/local-replica.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import { mayHaveHints } from '../read/hint-holders.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { type FallbackPlan, Fallbacks, planFallbacks } from '../sloppy-quorum.ts'
import { confirmDocument } from './confirm-document.ts'
import { mayCoordinate } from './forwarding-protocol.ts'
import type { Coordinate, KeyWrite, WriteResult, WriteRoute } from './key-write.ts'
import { ReplicatedWrite } from './replicated-write.ts'
import {
  cannotCoordinate,
  notStored,
  ringChanged,
  startedTooLate,
  timedOutBeforeStart
} from './write-errors.ts'
import { WriteRoom } from './write-room.ts'

/** The write in progress, or the reason why it has not started. */
type Start = Pick<ReplicatedWrite, 'result'> | 'unfit' | 'lacks room' | 'lacks heads'

/** Whether this node can coordinate the write now, as a fallback or as a replica. */
export function isFit(context: CoordinatorContext, write: KeyWrite, asFallback: boolean): boolean {
  const hasRole = context.replicasOf(write.key).includes(context.selfId) !== asFallback
  return hasRole && context.store.hasRoom && mayCoordinate(context, write)
}

/**
 * A write that this node coordinates, up to the moment at which it is staged. It may have to wait for its rows, for
 * memory, and for the versions that a shortened context names. The ring, the row and the node's standing can change
 * during any of these waits, so the write starts over after each, under one deadline.
 */
export class LocalWrite {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  /** This node is not a replica of the key, and keeps the write as hints. */
  readonly #asFallback: boolean
  /** Takes over if this node has become unfit during a wait. If it is null, the write is refused then. */
  readonly #forward: Coordinate | null
  #write: KeyWrite
  #room: WriteRoom
  /** Null until the first wait. Most writes start at once, and do not read the clock for it. */
  #deadlineMs: number | null = null
  /** Ends a wait for the rows at the deadline. */
  #timer: Deadline | null = null

  constructor(
    context: CoordinatorContext,
    reads: ReadCoordinator,
    write: KeyWrite,
    forward: Coordinate | null
  ) {
    this.#context = context
    this.#reads = reads
    this.#write = write
    this.#asFallback = !context.replicasOf(write.key).includes(context.selfId)
    this.#forward = forward
    this.#room = new WriteRoom(context, write.change, write.memory)
  }

  /** Errors: those of `WriteCoordinator.write`. */
  run(): Promise<WriteResult> {
    if (this.#write.change.group !== undefined && !this.#asFallback) return this.#confirmAndStart()
    return this.#start()
  }

  async #confirmAndStart(): Promise<WriteResult> {
    this.#beginWait()
    const confirmation = await confirmDocument(this.#context, this.#reads, this.#write)
    this.#write = { ...this.#write, confirmation }
    return this.#start()
  }

  #start(): Promise<WriteResult> {
    try {
      const start = this.#loadAndStart()
      // Most writes start at once, and need no promise of their own.
      return start instanceof ReplicatedWrite ? start.result : this.#waitAndStart(start)
    } catch (thrown) {
      return Promise.reject(this.#abandon(thrown))
    }
  }

  async #waitAndStart(first: Start | Promise<Start>): Promise<WriteResult> {
    try {
      for (let loading = first; ; loading = this.#loadAndStart()) {
        const start = loading instanceof Promise ? await this.#waitForRows(loading) : loading
        if (typeof start !== 'string') return start.result
        if (start === 'unfit') return this.#giveUp()
        this.#beginWait()
        if (start === 'lacks room') await this.#room.wait(this.#left().timeoutMs)
        else await this.#fetchHeads()
      }
    } catch (thrown) {
      throw this.#abandon(thrown)
    }
  }

  #loadAndStart(): Start | Promise<Start> {
    return this.#context.store.withRows(this.#write.key, this.#needs(), () => this.#tryToStart())
  }

  /** Frees what a write holds that will not start, and returns its error. */
  #abandon(thrown: unknown): AnnealError {
    this.#stopTimer()
    this.#room.memory.release()
    const error = AnnealError.from(thrown)
    // After a refusal of a stamped write, its sender must still consider the other attempts.
    return error.code === 'overloaded' || this.#write.change.stamp ? notStored(error) : error
  }

  /** Runs while the rows are in memory. A write that has started owns the memory of its room. */
  #tryToStart(): Start {
    const context = this.#context
    const room = this.#room
    const asFallback = this.#asFallback
    this.#stopTimer()
    const write = this.#left()
    const { key, change } = write
    const { generations } = context.cluster
    if (generations.isDropped(key.bucket) || generations.isFenced(key.bucket, 'newWrites'))
      throw notStored(bucketDropped(bucketNameOf(key.bucket)))
    const hasWaited = this.#deadlineMs !== null
    if (hasWaited && !isFit(context, write, asFallback)) return 'unfit'
    // A fallback can neither stamp a write nor tell whether a stamp is still valid.
    if (asFallback && (write.onlyStamp || change.stamp)) throw ringChanged(context.selfId)
    if (asFallback) room.valuesToLoad(context.hintStore.heldFor(key))
    if (!room.tryTake()) return 'lacks room'
    const route = routeWrite(context, write, asFallback)
    // A stamp below the watermark has reached this row, or will never be stored.
    const partition = context.partitionOf(key)
    context.store.dotGenerator.closeStamps(key, ({ dot }) =>
      context.watermarks.atOrBelow(partition, dot)
    )
    try {
      if (write.onlyStamp) return { result: Promise.resolve(issueStamp(context, write)) }
      const staged = stageWrite(context, write, route)
      return new ReplicatedWrite(context, write, route, staged, room.memory).start()
    } catch (thrown) {
      // A fallback coordinates only if no replica is reachable, so it cannot fetch the heads.
      const mayFetch = change.headsOnly === true && change.headsFetched !== true && !asFallback
      if (mayFetch && AnnealError.from(thrown).code === 'stale') return 'lacks heads'
      throw thrown
    }
  }

  /** A replica reads its row and the hints for the replicas that are down. A fallback reads all hints for the key. */
  #needs(): Needs {
    const { selfId, hints, hintStore, peers, replicasOf } = this.#context
    const { key, change, onlyStamp } = this.#write
    if (onlyStamp) return { row: true }
    const asFallback = this.#asFallback
    const values = (row: Row) => this.#room.valuesToLoad(row.versions)
    if (hints === null) return { row: true, values }
    const isDown = (id: string) => id !== selfId && !peers.accepts(id, kindOfWrite(change))
    const targets = () =>
      asFallback ? [...hintStore.targets, ...replicasOf(key)] : replicasOf(key).filter(isDown)
    const systemRows = () => hintStore.rowsOf(targets(), key)
    return asFallback ? { row: false, systemRows } : { row: true, values, systemRows }
  }

  /** Rejects at the deadline. The rows may still arrive afterwards, but the write then never starts. */
  #waitForRows(loading: Promise<Start>): Promise<Start> {
    this.#beginWait()
    return new Promise((resolve, reject) => {
      this.#timer = this.#context.tick.deadline(() => {
        this.#deadlineMs = Number.NEGATIVE_INFINITY
        reject(timedOutBeforeStart(this.#write.timeoutMs))
      }, this.#leftMs())
      noteWait(this.#write.trace, this.#context.selfId)
      traceDisk(this.#write.trace, loading).then(resolve, reject)
    })
  }

  /**
   * Fetches the versions that a shortened context names, or their successors, from another replica.
   *
   * Errors: those of a read; `stale` if no reachable replica knows the heads.
   */
  async #fetchHeads(): Promise<void> {
    mark('a coordinator fetches the heads of a context')
    const { key, change, timeoutMs, sloppy, memory } = this.#left()
    // The read may need the memory that the write has reserved.
    this.#room.memory.release()
    this.#room = new WriteRoom(this.#context, change, memory)
    // A later timestamp would satisfy a read in an `lww` bucket, but it does not tell what the heads superseded.
    const atLeast = { context: change.context, headsOnly: true, timeMs: Number.POSITIVE_INFINITY }
    try {
      const read = { r: 'one', timeoutMs, sloppy, atLeast, memory } as const
      const { versions } = await this.#reads.read(key, read)
      if (mayOutliveHeads(this.#context, this.#write, versions)) throw staleContext()
      const received =
        versions.length === 0 ? null : await this.#context.local.receive(key, versions, null)
      if (received?.kind === 'refused') throw staleContext()
      // The row may still not know a head: it drops a tombstone that it has collected, and with `lww` a loser.
      const context = copyOf(change.context)
      for (const { causalContext } of versions) addVector(context, causalContext)
      this.#write = { ...this.#write, change: { ...change, context, headsFetched: true } }
    } catch (thrown) {
      throw AnnealError.from(thrown).code === 'stale' ? staleContext() : notStored(thrown)
    }
  }

  /** Passes the write on, or throws the reason why this node is unfit. */
  #giveUp(): Promise<WriteResult> {
    const context = this.#context
    const { selfId } = context
    this.#room.memory.release()
    if (this.#forward !== null) return this.#forward(this.#left())
    if (context.replicasOf(this.#write.key).includes(selfId) === this.#asFallback)
      throw ringChanged(selfId)
    if (mayCoordinate(context, this.#write)) throw startedTooLate(selfId)
    throw cannotCoordinate(selfId)
  }

  #stopTimer(): void {
    this.#timer?.cancel()
    this.#timer = null
  }

  #beginWait(): void {
    this.#deadlineMs ??= this.#context.clock.monotonic() + this.#write.timeoutMs
  }

  #leftMs(): number {
    if (this.#deadlineMs === null) return this.#write.timeoutMs
    return Math.max(0, Math.ceil(this.#deadlineMs - this.#context.clock.monotonic()))
  }

  /** Returns the write with the time that is left. Errors: `timeout` if none is. */
  #left(): KeyWrite {
    if (this.#deadlineMs === null) return this.#write
    const timeoutMs = this.#leftMs()
    if (timeoutMs === 0) throw timedOutBeforeStart(this.#write.timeoutMs)
    return { ...this.#write, timeoutMs }
  }
}

/**
 * Whether a value that the heads of a context superseded may still exist. Heads that no replica knows were either collected
 * or lost with a disk, and then any older value may be one that the client has replaced.
 */
function mayOutliveHeads(
  context: CoordinatorContext,
  { key, change }: KeyWrite,
  found: Versions
): boolean {
  if (typeOf(key) !== 'siblings' || descends(contextOf(found), change.context)) return false
  const hasOlderValue = found.some(
    ({ tombstone, timeMs, dot }) =>
      !tombstone && timeMs < change.contextTimeMs && !covers(change.context, dot)
  )
  return hasOlderValue || mayHaveHints(context, context.partitionOf(key))
}

/** Chooses the targets of a write. Throws before anything is stored if the quorum is out of reach. */
function routeWrite(
  context: CoordinatorContext,
  { key, change, w, localRegion, sloppy }: KeyWrite,
  asFallback: boolean
): WriteRoute {
  const kind = kindOfWrite(change)
  const { selfId, peers, hints, isUp } = context
  const { ring } = context.cluster
  const partition = context.partitionOf(key)
  const replicas = ring.replicas(partition)
  if (replicas.includes(selfId) === asFallback) throw ringChanged(selfId)
  const quorum = context.routes.quorumOf(context, 'w', w, partition, localRegion)
  const acceptsWrites = (id: string) => id === selfId || peers.accepts(id, kind)
  const allAccept = replicas.every(acceptsWrites)
  let handoff: FallbackPlan | null = null
  if (hints !== null && (asFallback || !allAccept)) {
    const unused = sloppy ? Fallbacks.of(context, key, acceptsWrites) : null
    handoff = planFallbacks(replicas, { acceptsWrites, isUp }, unused, asFallback ? selfId : null)
  }
  const counts = (id: string) =>
    allAccept || acceptsWrites(id) || handoff?.fallbacks.has(id) || id === handoff?.own
  if (!isMetBy(quorum, counts)) {
    throw notStored(writeUnavailable(context, { kind, replicas, quorum, counts }))
  }
  return { kind, ring, replicas, quorum, acceptsWrites, asFallback, handoff }
}

/** Takes the time of a write. Throws if its client may have given up. */
function rulesAtStart(
  context: CoordinatorContext,
  { key, notAfterMs, wantedMs }: KeyWrite
): WriteRules {
  const { peers, selfId, config, clock, contextEntriesMax } = context
  const rules: WriteRules = {
    mode: modeOf(key),
    siblingsMax: config.limits.maxSiblings,
    contextEntriesMax,
    objectBytesMax: objectBytesOf(config.limits),
    nowMs: clock.now(),
    expiryMs: () => clock.agreedMs(),
    isProven: (dot) => context.watermarks.atOrBelow(context.partitionOf(key), dot)
  }
  // Check after taking the timestamp: a later pause cannot make the write look newer than it is.
  const isLate = notAfterMs !== null && clock.monotonic() > notAfterMs
  if (isLate || peers.wasPausedSince(wantedMs)) {
    mark('a write is not started after a pause')
    throw startedTooLate(selfId)
  }
  return rules
}

/** Stamps a write. This node's reports stay below the stamp for as long as the write may arrive. */
function issueStamp(context: CoordinatorContext, write: KeyWrite): WriteResult {
  const { store, remoteHints, tick, selfId } = context
  const { key, change, timeoutMs } = write
  const rules = rulesAtStart(context, write)
  const { result } = store.mutate(key, (row) => ({
    next: null,
    result: stampWrite(key, row, change, store.dotGenerator, rules)
  }))
  const { dot, contentHash, expiresAtMs } = result.version
  remoteHints.beginWrite(
    dot,
    tick.deadline(() => remoteHints.endWrite(dot), timeoutMs)
  )
  const counts = { answered: 0, asked: 0, hinted: 0 }
  return { ...result, ...counts, contentHash, expiresAtMs, coordinator: selfId, versions: null }
}

/**
 * Whether a row may store a stamped write. Once a report covers the stamp, a proof may have passed it: an earlier attempt
 * may be deleted and collected, and this one would bring the value back.
 */
function mayStore(
  context: CoordinatorContext,
  key: ObjectKey,
  held: Versions,
  stamp: WriteStamp
): boolean {
  const { reports } = context.watermarks
  const reported = reports.vectorAt(reports.table, context.partitionOf(key))
  const known = contextOf(held)
  return (
    stamp.unseen.every((dot) => covers(known, dot)) &&
    stamp.versions.every(
      (one) => !isAtOrBelow(reported, one.dot) || isKnown(held, one, modeOf(key))
    )
  )
}

/** Creates the new version and stages it, in one batch with the hints that this node keeps. */
function stageWrite(
  context: CoordinatorContext,
  write: KeyWrite,
  { asFallback, handoff }: WriteRoute
): StagedWrite {
  const { key } = write
  const { local, hints } = context
  const rules = rulesAtStart(context, write)
  const create = creatorOf(context, write, rules, asFallback)
  if (hints === null || handoff === null) return local.applyWrite(key, create)
  const { own, kept } = handoff
  if (asFallback) return hints.applyWrite(key, create, own === null ? kept : [own, ...kept])
  return local.applyWrite(key, create, (versions) => hints.changes(kept, key, versions))
}

function creatorOf(
  context: CoordinatorContext,
  { key, change, confirmation = null }: KeyWrite,
  rules: WriteRules,
  asFallback: boolean
): CreateVersion {
  const { store, watermarks, partitionOf, config } = context
  const { group, stamp } = change
  if (stamp !== undefined) {
    return (held) => {
      if (!mayStore(context, key, held.versions, stamp)) throw cannotCoordinate(context.selfId)
      return applyStamped(key, held, change, store.dotGenerator, rules)
    }
  }
  if (group === undefined) return (held) => applyWrite(key, held, change, store.dotGenerator, rules)
  if (asFallback && group.patches.some(({ operations }) => operations.some(isRemoval))) {
    const message =
      'no replica of the document is reachable, and a fallback cannot remove what it does not hold: nothing was written; retry when a replica is back'
    throw new AnnealError('quorum_unavailable', message, { stored: false })
  }
  const isProven = (dot: Dot) => watermarks.atOrBelow(partitionOf(key), dot)
  const stateBytesMax = Math.min(documentBytesMax, config.limits.maxValueBytes)
  const patchRules = { isProven, confirmation, stateBytesMax }
  return (held) => {
    checkHeads(contextOf(held.versions), change)
    return applyPatches(key, held, group, store.dotGenerator, rules, patchRules)
  }
}
