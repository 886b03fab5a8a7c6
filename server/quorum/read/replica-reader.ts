import { equalBytes, noBytes } from '../../../core/bytes.ts'
import { AnnealError, logIfBug, tryDecode } from '../../../core/errors.ts'
import type { LatencyHistogram } from '../../../core/latency-histogram.ts'
import { smallMessageBytesMax } from '../../../core/limits.ts'
import { type Trace, traceDisk } from '../../../core/trace.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { DamagedRowError } from '../../../storage/rows/damage.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Row } from '../../../storage/rows/row-codec.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import { hashObject, type Versions } from '../../../storage/versions/version.ts'
import { peerWaitMs } from '../../peers/peer-client.ts'
import type { Outcome } from '../../peers/requests.ts'
import type { Hold } from '../../process/fair-share.ts'
import { readWithRoom } from '../../process/read-with-room.ts'
import type { RequestDeadline, RequestRecord } from '../../process/request-record.ts'
import { reservedVersions, unreservedBytes } from '../../replica/replica-service.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { readFailureOf } from '../peer-outcome.ts'
import { PeerLatencies } from './peer-latencies.ts'
import type { Question, ReadAnswer, VersionsAnswer } from './quorum-read.ts'

/** A read of one node's row, or of the hints that it holds for the key. */
export interface NodeRead extends Pick<Question, 'node' | 'source'> {
  readonly key: ObjectKey
  readonly deadline: RequestDeadline
  /** A copy that the coordinator has or is loading. A peer with an equal one answers "same" and sends no object. */
  readonly own: VersionsAnswer | LoadingCopy | null
  /** The memory that the coordinator has reserved for a large object, or 0. */
  readonly reservedBytes: number
  readonly trace: Trace | undefined
}

type LocalRead = Pick<NodeRead, 'key' | 'source' | 'reservedBytes' | 'trace'>

/** `withheld`: the node's object is large, and exceeds the reservation. */
export type NodeAnswer = ReadAnswer | { readonly kind: 'withheld'; readonly bytes: number }

/** The coordinator's row, while its values are being loaded. */
export interface LoadingCopy {
  readonly objectHash: Uint8Array
  readonly loaded: Promise<NodeAnswer | typeof tooLate>
}

/** Identifies a row whose values are not at hand. */
export interface RowDigest {
  readonly objectHash: Uint8Array
  /** The bytes of its values. */
  readonly bytes: number
}

/** After this time, a read does without this node's copy. */
const ownCopyMsMax = 100
const absent: VersionsAnswer = { kind: 'versions', versions: [], objectHash: hashObject([]) }

/** Reads a key from one node, local or remote, and measures how long each peer in this region takes. */
export class ReplicaReader {
  readonly #context: CoordinatorContext
  readonly #latencies: PeerLatencies

  constructor(context: CoordinatorContext) {
    this.#context = context
    this.#latencies = new PeerLatencies(context)
  }

  /** How long the latest reads from the peers in this region have taken. */
  get latency(): LatencyHistogram {
    return this.#latencies.histogram
  }

  /** See `PeerLatencies.speculationDelayMs`. */
  speculationDelayMs(key: ObjectKey, asked: readonly string[]): number {
    return this.#latencies.speculationDelayMs(this.#context.replicasOf(key), asked)
  }

  /** Reads from this node. It answers at once from the cache, and otherwise waits for the disk without a limit. It never fails. */
  readHere(read: LocalRead): NodeAnswer | Promise<NodeAnswer> {
    const { store, hintStore } = this.#context
    const values = (row: Row) => reservedVersions(row, read.reservedBytes)
    try {
      const answer =
        read.source === 'hints'
          ? hintStore.withAllHints(read.key, () => this.#ownHints(read))
          : store.withRows(read.key, { row: true, values }, () => this.#ownRow(read))
      if (!(answer instanceof Promise)) return answer
      return traceDisk(read.trace, answer).catch((thrown) => this.#failureOf(thrown))
    } catch (thrown) {
      return this.#failureOf(thrown)
    }
  }

  /**
   * Returns the versions of a row from this node's own copy, which saves their transfer. Large values count against `hold`.
   * Returns null if this node has no such row, no free memory or a slow disk.
   */
  async readOwnCopy(
    key: ObjectKey,
    { objectHash, bytes }: RowDigest,
    hold: Hold,
    trace: Trace | undefined
  ): Promise<Versions | null> {
    const { selfId, replicasOf, health, deadlines } = this.#context
    if (!replicasOf(key).includes(selfId) || !health.isWithinReach(selfId)) return null
    if (bytes > smallMessageBytesMax && !hold.tryReserve(bytes)) return null
    const read = this.readHere({ key, source: 'row', reservedBytes: bytes, trace })
    const answer =
      read instanceof Promise ? await withTimeLimit(deadlines, ownCopyMsMax, read) : read
    return ifItHas(objectHash, answer)?.versions ?? null
  }

  /** Returns this node's row, or null unless that row is in memory and intact. */
  rowHere(key: ObjectKey): Row | null {
    const { store } = this.#context
    try {
      return store.isLoaded(key) ? store.read(key) : null
    } catch {
      // The read of the row meets the same error, and reports it.
      return null
    }
  }

  /** Reads from a peer. It calls back once, by the deadline, and possibly before it returns. */
  readPeer(read: NodeRead, onAnswer: (answer: NodeAnswer) => void): void {
    const { peers, clock } = this.#context
    const { node, own, reservedBytes, trace } = read
    const sentMs = clock.monotonic()
    const leftMs = read.deadline.atMs - sentMs
    const isLarge = reservedBytes > 0
    const request = {
      kind: 'read',
      bucket: read.key.bucket,
      key: read.key.key,
      objectHash: own?.objectHash ?? noBytes,
      fallback: read.source === 'hints',
      reservedBytes,
      waitMs: isLarge ? peerWaitMs(leftMs) : 0
    } as const
    const onOutcome = (outcome: Outcome<'read'>) => {
      if (outcome.kind === 'readReply' && !isLarge)
        this.#latencies.observe(node, clock.monotonic() - sentMs)
      if (outcome.kind !== 'readReply' || !outcome.same) return onAnswer(toAnswer(outcome))
      const { mayLackWrites } = outcome
      if (own === null) onAnswer({ kind: 'failed' })
      else if ('loaded' in own) void this.#answerWithOwn(read, own, mayLackWrites).then(onAnswer)
      else
        onAnswer({
          kind: 'versions',
          versions: own.versions,
          objectHash: own.objectHash,
          mayLackWrites
        })
    }
    // A large object would block the small channel.
    peers.request(node, isLarge ? 'bulk' : 'small', request, leftMs, onOutcome, { trace })
  }

  /** Counts this node's copy for a peer that has the same. If that copy has changed, has failed or is late, it asks the peer again. */
  async #answerWithOwn(read: NodeRead, own: LoadingCopy, mayLackWrites: boolean) {
    const copy = ifItHas(own.objectHash, await own.loaded)
    return copy === null ? this.read({ ...read, own: null }) : { ...copy, mayLackWrites }
  }

  /** Reads from any node. */
  read(read: NodeRead): NodeAnswer | Promise<NodeAnswer> {
    if (read.node === this.#context.selfId) return this.readHere(read)
    return new Promise((resolve) => this.readPeer(read, resolve))
  }

  #ownRow({ key, reservedBytes }: LocalRead): NodeAnswer {
    const { store, standings } = this.#context
    if (!standings.may('serve', key)) return { kind: 'not_ready' }
    const row = store.read(key)
    const mayLackWrites = standings.mayLackWrites(key)
    if (row === null) return { ...absent, mayLackWrites }
    const bytes = unreservedBytes(row.versions, reservedBytes)
    if (bytes > 0) return { kind: 'withheld', bytes }
    const versions = store.withValues(key, row.versions)
    return { kind: 'versions', versions, objectHash: row.objectHash, mayLackWrites }
  }

  #ownHints({ key, reservedBytes }: LocalRead): NodeAnswer {
    const versions = this.#context.hintStore.heldFor(key)
    const bytes = unreservedBytes(versions, reservedBytes)
    if (bytes > 0) return { kind: 'withheld', bytes }
    return { kind: 'versions', versions, objectHash: hashObject(versions) }
  }

  /** Even if the store has failed and this node is about to stop, the other replicas can still answer. */
  #failureOf(thrown: unknown): ReadAnswer {
    if (thrown instanceof DamagedRowError) return { kind: 'damaged' }
    logIfBug(this.#context.log, thrown)
    return { kind: AnnealError.from(thrown).code === 'overloaded' ? 'overloaded' : 'failed' }
  }
}

/** Returns this node's copy if it has the hash of another, so that it may stand for that one. */
function ifItHas(hash: Uint8Array, own: NodeAnswer | typeof tooLate): VersionsAnswer | null {
  return own !== tooLate && own.kind === 'versions' && equalBytes(own.objectHash, hash) ? own : null
}

function toAnswer(outcome: Outcome<'read'>): NodeAnswer {
  if (outcome.kind !== 'readReply') return { kind: readFailureOf(outcome) }
  const { object, watermark, mayLackWrites } = outcome
  if (outcome.damaged) return { kind: 'damaged' }
  if (outcome.withheldBytes > 0) return { kind: 'withheld', bytes: outcome.withheldBytes }
  if (object.length === 0) return { ...absent, watermark, mayLackWrites }
  const versions = tryDecode(() => decodeForeignObject(object))
  if (versions === null) return { kind: 'failed' }
  return { kind: 'versions', versions, objectHash: hashObject(versions), watermark, mayLackWrites }
}

/**
 * Fetches the copies that nodes have withheld from one read because they are large. It reserves memory for each copy
 * first, and holds that memory until `release`.
 */
export class LargeCopies {
  readonly #context: CoordinatorContext
  readonly #reader: ReplicaReader
  readonly #caller: RequestRecord['caller']
  readonly #request: Hold
  readonly #holds: Hold[] = []
  /** The holds that wait for memory on this node. */
  readonly #waiting = new Set<Hold>()
  #state: 'mayWait' | 'mayNotWait' | 'released' = 'mayWait'
  /** The first fetch of a replica's row. Further peers wait for it, because an equal copy need not be sent. */
  #first: Promise<ReadAnswer> | null = null

  constructor(context: CoordinatorContext, reader: ReplicaReader, request: RequestRecord) {
    this.#context = context
    this.#reader = reader
    this.#caller = request.caller
    this.#request = context.memory.partOf(request.memory)
  }

  get waitsForMemory(): boolean {
    return this.#waiting.size > 0
  }

  /** Repeats a read whose object of `bytes` was withheld. */
  fetch(read: NodeRead, bytes: number): Promise<ReadAnswer> {
    const isPeer = read.node !== this.#context.selfId
    if (this.#first !== null && isPeer) return this.#fetchIfDifferent(this.#first, read, bytes)
    const fetching = this.#reserveAndRead(read, bytes)
    if (read.source === 'row') this.#first ??= fetching
    return fetching
  }

  /** From now on, a fetch that finds no free memory ends as `overloaded`. */
  stopWaiting(): void {
    if (this.#state === 'mayWait') this.#state = 'mayNotWait'
    for (const hold of this.#waiting) hold.release()
  }

  /** Frees the memory of all copies. No further copy is fetched. */
  release(): void {
    this.#state = 'released'
    for (const hold of this.#holds.splice(0)) hold.release()
  }

  async #fetchIfDifferent(fetching: Promise<ReadAnswer>, read: NodeRead, bytes: number) {
    // The node of the first fetch may have stopped, and the others must still have time to answer.
    const first = await withTimeLimit(this.#context.deadlines, read.deadline.leftMs / 2, fetching)
    if (first === tooLate || first.kind !== 'versions' || first === read.own)
      return this.#reserveAndRead(read, bytes)
    const comparing = { ...read, own: first }
    const answer = await this.#reader.read(comparing)
    return answer.kind === 'withheld' ? this.#reserveAndRead(comparing, answer.bytes) : answer
  }

  async #reserveAndRead(read: NodeRead, bytes: number): Promise<ReadAnswer> {
    const hold = this.#request.part()
    this.#holds.push(hold)
    const answer = await readWithRoom(hold, bytes, {
      reserve: (lacking) => this.#reserve(hold, lacking, read.deadline),
      read: (reservedBytes) => this.#reader.read({ ...read, reservedBytes }),
      withheldBytesOf: (one) => (one.kind === 'withheld' ? one.bytes : 0)
    })
    if (answer === null) return { kind: 'overloaded' }
    return answer.kind === 'withheld' ? { kind: 'failed' } : answer
  }

  async #reserve(hold: Hold, bytes: number, deadline: RequestDeadline): Promise<boolean> {
    if (this.#state === 'released') return false
    // The wait ends before the deadline, so that the client learns that memory was short.
    const waitMs = this.#state === 'mayWait' ? peerWaitMs(deadline.leftMs) : 0
    this.#waiting.add(hold)
    const hasRoom = await hold.reserve(bytes, waitMs)
    this.#waiting.delete(hold)
    // `stopWaiting` may have released the hold just after its grant.
    return hasRoom && hold.amount > 0 && this.#caller?.isConnected !== false
  }
}
