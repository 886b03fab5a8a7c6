import { ByteReader, ByteWriter, noBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { smallMessageBytesMax } from '../../../core/limits.ts'
import type { Channel } from '../../../core/ports.ts'
import { isQuorumSpec } from '../../../ring/bucket-record.ts'
import type { QuorumSpec } from '../../../ring/cluster-metadata.ts'
import { partitionOf } from '../../../ring/token.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Write } from '../../../storage/versions/apply-write.ts'
import { checkForeignContent, decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import {
  decodeVector,
  encodeVector,
  type VersionVector
} from '../../../storage/versions/version-vector.ts'
import { kindOfWrite, type WriteKind } from '../../../storage/versions/write-kind.ts'
import type { Outcome } from '../../peers/peer-link.ts'
import { decodeDetails } from '../../peers/wire/failure-details.ts'
import type { Coordinated as CoordinatedFrame, CoordinateRequest } from '../../peers/wire/frames.ts'
import { knowsHeads } from '../context-token.ts'
import {
  type CoordinatorContext,
  isNear,
  quorumContext,
  replicasOf
} from '../coordinator-context.ts'
import { Deadlines } from '../deadlines.ts'
import { anyReplica, resolveQuorum, shortfall } from '../quorum.ts'
import type { ReadCoordinator } from '../read/read-coordinator.ts'
import { fetchHeads } from './fetch-heads.ts'
import { begunTooLate, type WriteContext, WriteOperation } from './write-operation.ts'
import { writeUnavailable } from '../quorum-errors.ts'

export interface WriteOptions {
  readonly w: QuorumSpec
  readonly timeoutMs: number
  /** When whoever asks for the write was last known to wait for it, on the monotonic clock. */
  readonly wantedMs: number
  /** Whether other nodes may stand in for replicas that cannot be reached. */
  readonly sloppy: boolean
  /** Whether the caller wants to see the merged object. */
  readonly returnObject: boolean
  /** The region that `local_quorum` speaks of, where that is not the one of this node. */
  readonly localRegion?: string
  /** Whether the caller does not understand a context that has the heads alone. */
  readonly wholeContext?: boolean
}

export interface WriteResult {
  /** What the writer has seen from now on. */
  readonly context: VersionVector
  readonly headsOnly: boolean
  readonly contextTimeMs: number
  readonly contentHash: Uint8Array
  /** 0: never. */
  readonly expiresAtMs: number
  /** The node that minted the version. */
  readonly coordinator: string
  readonly answered: number
  readonly asked: number
  /** How many of those that answered stood in for a replica. */
  readonly hinted: number
  /** The merged object with all values, where it was asked for. */
  readonly versions: Versions | null
}

/**
 * Coordinates writes. A replica coordinates; any other node passes the write on to the first replica that is up, once.
 * Where none is, the first node that is up coordinates in its place, unless only replicas count. A write that was passed
 * on is never passed on again, and never tried twice: it could be coordinated twice.
 */
export class WriteCoordinator {
  readonly #context: WriteContext
  readonly #reads: ReadCoordinator
  /** Those for peers that have not ended. */
  readonly #forPeers = new Set<Promise<unknown>>()

  constructor(
    context: CoordinatorContext,
    rulesOf: WriteContext['rulesOf'],
    reads: ReadCoordinator
  ) {
    const deadlines = new Deadlines(context.clock, context.timers)
    this.#context = { ...context, rulesOf, deadlines }
    this.#reads = reads
  }

  async doneForPeers(): Promise<void> {
    await Promise.allSettled(this.#forPeers)
  }

  /** Errors: `quorum_unavailable`, `timeout`, `stale`, `too_many_siblings`, `overloaded`, `bad_parameter`, `disk_full`. */
  write(key: ObjectKey, write: Write, options: WriteOptions): Promise<WriteResult> {
    const heard = options.returnObject ? this.#context.local.hearing(key) : null
    return heard === null
      ? this.#writeNow(key, write, options)
      : heard.then(() => this.#writeNow(key, write, options))
  }

  #writeNow(key: ObjectKey, write: Write, options: WriteOptions): Promise<WriteResult> {
    const replicas = replicasOf(this.#context, key)
    if (
      replicas.includes(this.#context.selfId) &&
      this.#mayCoordinate(key, kindOfWrite(write), options)
    ) {
      return this.coordinate(key, write, options)
    }
    return this.#passOn(key, write, options, replicas)
  }

  /** What a replica that is behind holds may have been deleted: it does not answer with that after a write either. */
  #mayCoordinate(
    key: ObjectKey,
    kind: WriteKind,
    { returnObject }: Pick<WriteOptions, 'returnObject'>
  ): boolean {
    const { accepts, local } = this.#context
    return accepts(kind) && !(returnObject && local.isBehind(key))
  }

  /** Carries a write out on this node, which is a replica or, `asFallback`, stands in for one. Errors: as `write`. */
  coordinate(
    key: ObjectKey,
    write: Write,
    options: WriteOptions,
    asFallback = false
  ): Promise<WriteResult> {
    const startedMs = this.#context.clock.monotonic()
    const writing = this.#operate(key, write, options, asFallback)
    // A node that stands in for replicas does so because nobody can be asked who would know more.
    if (write.headsOnly !== true || asFallback) return writing
    return writing.catch(async (thrown: unknown) => {
      if (!(thrown instanceof AnnealError) || thrown.code !== 'stale') throw thrown
      const known = await fetchHeads(this.#context.local, this.#reads, key, write, options)
      const timeoutMs = options.timeoutMs - (this.#context.clock.monotonic() - startedMs)
      if (timeoutMs <= 0) throw notBegun(options)
      return this.#operate(key, known, { ...options, timeoutMs }, asFallback)
    })
  }

  #operate(
    key: ObjectKey,
    write: Write,
    options: WriteOptions,
    asFallback: boolean
  ): Promise<WriteResult> {
    return new Promise((resolve, reject) => {
      new WriteOperation(this.#context, key, options, asFallback, resolve, reject).start(write)
    })
  }

  /**
   * For a peer that could not coordinate itself. `version`: of the peer protocol, as the peer speaks it. Errors: as `write`, and
   * DecodeError.
   */
  coordinateFor(key: ObjectKey, request: CoordinateRequest, version: number): Promise<WriteResult> {
    const { selfId, hints, clock } = this.#context
    const wantedMs = clock.monotonic()
    // Stored now, it would take the place of what was written since by those who have given it up.
    if (this.#mayBeGivenUp(request)) throw begunTooLate(selfId)
    const isReplica = replicasOf(this.#context, key).includes(selfId)
    const mayCoordinate = isReplica || (request.asFallback && hints !== null)
    const value = request.tombstone ? null : request.value
    if (!mayCoordinate || !this.#mayCoordinate(key, kindOfWrite({ value }), request)) {
      throw new AnnealError('not_ready', `node ${selfId} cannot coordinate this write now`)
    }
    checkForeignContent(request)
    const reader = new ByteReader(request.context)
    const context = decodeVector(reader)
    reader.finish()
    const { contentType, meta, ttlMs, headsOnly, contextTimeMs, coversAllHeld } = request
    const seen = { context, headsOnly, contextTimeMs, coversAllHeld }
    const write: Write = { value, contentType, meta, ttlMs, ...seen }
    const { returnObject, localRegion, timeoutMs } = request
    const w = parseQuorum(request.writeQuorum)
    const wholeContext = !knowsHeads(version)
    const own = { w, timeoutMs, wantedMs, sloppy: !request.strict, returnObject, wholeContext }
    const options = localRegion === '' ? own : { ...own, localRegion }
    const writing = this.coordinate(key, write, options, !isReplica)
    this.#forPeers.add(writing)
    const ended = () => this.#forPeers.delete(writing)
    writing.then(ended, ended)
    return writing
  }

  /** Whether the peer that has passed the write on may not wait for it any more. */
  #mayBeGivenUp({ notAfterMs, timeoutMs }: CoordinateRequest): boolean {
    const { clock, peers } = this.#context
    // A peer that has lost its link to a stalled node gave up then, before the time was over.
    const earlierMs = peers.hasStalled ? Math.max(0, timeoutMs - onItsWayMsMax) : 0
    return clock.monotonic() > notAfterMs - earlierMs
  }

  async #passOn(
    key: ObjectKey,
    write: Write,
    options: WriteOptions,
    replicas: readonly string[]
  ): Promise<WriteResult> {
    const request = toRequest(key, write, options, this.#context.region)
    const large = request.value.length > smallMessageBytesMax || options.returnObject
    const { clock, peers, selfId } = this.#context
    const kind = kindOfWrite(write)
    const startedMs = clock.monotonic()
    const leftMs = () => {
      const left = options.timeoutMs - (clock.monotonic() - startedMs)
      // No node has begun it, and this one may have stalled meanwhile.
      if (left <= 0) throw notBegun(options)
      if (peers.hasStalledSince(options.wantedMs)) throw begunTooLate(selfId)
      return left
    }
    const tried = new Set<string>()
    let epochRetries = 0
    let candidates = replicas
    /** By a node that has too much to do, or takes the others for down, as for a moment after it was cut off. */
    let refusal: AnnealError | null = null
    for (;;) {
      const replica = this.#firstHealthy(candidates, tried, kind)
      const target = replica ?? this.#fallback(key, options, tried, kind)
      if (target === undefined) {
        if (refusal !== null) throw refusal
        return this.#nobody(replicas, options, kind)
      }
      const asFallback = replica === undefined
      const timeoutMs = leftMs()
      if (target === selfId) return this.coordinate(key, write, options, asFallback)
      tried.add(target)
      if (request.headsOnly && !knowsHeads(peers.versionOf(target))) continue
      const notAfterMs = Math.ceil(peers.clockOf(target) + timeoutMs)
      const body = { ...request, asFallback, timeoutMs: Math.ceil(timeoutMs), notAfterMs }
      const outcome = await this.#request(target, large ? 'bulk' : 'small', body, timeoutMs)
      if (outcome.kind === 'coordinated') return toResult(outcome, target, options, write)
      if (isRefusedUnseen(outcome)) {
        refusal = refusalOf(target, outcome) ?? refusal
        continue
      }
      if (outcome.kind === 'failure' && outcome.code === 'epoch') {
        // Refused before anything was done: the views are exchanged and the write is passed on by the new ring.
        const { promise, resolve } = Promise.withResolvers<void>()
        peers.gossipMetadata(target, leftMs(), resolve)
        await promise
        candidates = replicasOf(this.#context, key)
        const isOwn = candidates.includes(selfId) && this.#mayCoordinate(key, kind, options)
        if (isOwn && leftMs() > 0) return this.coordinate(key, write, options)
        if (++epochRetries > epochRetriesMax) throw notCoordinated(target, options)
        tried.delete(target)
        continue
      }
      throw failureOf(target, outcome, options)
    }
  }

  /**
   * By the ring; one of this region if there is any that stays. It can be part of a quorum of this region, and for others a
   * write that is passed on to another region goes there and back twice.
   */
  #firstHealthy(
    replicas: readonly string[],
    tried: ReadonlySet<string>,
    kind: WriteKind
  ): string | undefined {
    const { peers } = this.#context
    const healthy = replicas.filter((id) => !tried.has(id) && peers.accepts(id, kind))
    const isFar = (id: string) => Number(!isNear(this.#context, id))
    return this.#stoppingLast(healthy.toSorted((a, b) => isFar(a) - isFar(b)))[0]
  }

  /** Who is about to stop refuses, and what is on its way there when it hangs up is lost. */
  #stoppingLast(ids: readonly string[]): readonly string[] {
    const isStopping = (id: string) => Number(this.#context.peers.isStopping(id))
    return ids.toSorted((a, b) => isStopping(a) - isStopping(b))
  }

  /** The first node by the ring that is up, where no replica is; this one itself, perhaps. */
  #fallback(
    key: ObjectKey,
    { sloppy }: WriteOptions,
    tried: ReadonlySet<string>,
    kind: WriteKind
  ): string | undefined {
    const { cluster, peers, hints, selfId, accepts } = this.#context
    const replicas = replicasOf(this.#context, key)
    if (!sloppy || hints === null || replicas.some((id) => peers.accepts(id, kind)))
      return undefined
    const isHealthy = (id: string) => (id === selfId ? accepts(kind) : peers.accepts(id, kind))
    const walk = cluster.ring.preferenceList(partitionOf(key.token, cluster.ring.partitions))
    return this.#stoppingLast(walk).find(
      (id) => !replicas.includes(id) && !tried.has(id) && isHealthy(id)
    )
  }

  #request(
    target: string,
    channel: Channel,
    body: CoordinateRequest,
    timeoutMs: number
  ): Promise<Outcome> {
    return new Promise((done) => {
      this.#context.peers.request(target, channel, body, timeoutMs, done)
    })
  }

  #nobody(replicas: readonly string[], { w }: WriteOptions, kind: WriteKind): never {
    const quorum = resolveQuorum(w, 'w', quorumContext(this.#context, replicas))
    const numbers = shortfall(quorum, nobody, anyReplica)
    const refused = new Map()
    const facts = { kind, replicas, quorum, counts: nobody, numbers, mayBeStored: false, refused }
    throw writeUnavailable(this.#context, facts)
  }
}

/** How old a write may be that a peer has passed on to a node which then stalled. */
const onItsWayMsMax = 1000
const epochRetriesMax = 3
const nobody = () => false

/** Nothing was done: the next replica may be asked. */
function isRefusedUnseen(outcome: Outcome): boolean {
  if (outcome.kind === 'noResponse')
    return outcome.reason === 'unreachable' || outcome.reason === 'overloaded'
  if (outcome.kind !== 'failure') return false
  return outcome.code === 'not_ready' || decodeDetails(outcome.details)['stored'] === false
}

/** What the client is told if no other node coordinates the write either; null where the node could not be asked. */
function refusalOf(target: string, outcome: Outcome): AnnealError | null {
  if (outcome.kind === 'failure' && outcome.code !== 'epoch' && outcome.code !== 'not_ready')
    return new AnnealError(outcome.code, outcome.message, decodeDetails(outcome.details))
  if (outcome.kind !== 'noResponse' || outcome.reason !== 'overloaded') return null
  return begunTooLate(target)
}

function failureOf(target: string, outcome: Outcome, options: WriteOptions): AnnealError {
  if (outcome.kind === 'failure' && outcome.code !== 'epoch')
    return new AnnealError(outcome.code, outcome.message, decodeDetails(outcome.details))
  const isLost = outcome.kind === 'noResponse' && outcome.reason === 'lost'
  return notCoordinated(target, options, isLost ? 'was lost before it answered' : undefined)
}

function notCoordinated(
  target: string,
  { timeoutMs }: WriteOptions,
  why = `did not answer within ${timeoutMs} ms`
): AnnealError {
  return new AnnealError(
    'timeout',
    `node ${target}, which was to coordinate the write, ${why}: whether the write was stored is not known; read the key before you write it again`
  )
}

function notBegun({ timeoutMs }: WriteOptions): AnnealError {
  const detail = `the ${timeoutMs} ms were over before a node was found to coordinate the write: nothing was stored`
  return new AnnealError('timeout', detail, { stored: false })
}

function toRequest(
  key: ObjectKey,
  write: Write,
  options: WriteOptions,
  region: string
): Omit<CoordinateRequest, 'asFallback' | 'timeoutMs' | 'notAfterMs'> {
  const context = new ByteWriter()
  encodeVector(context, write.context)
  return {
    kind: 'coordinate',
    bucket: key.bucket,
    key: key.key,
    tombstone: write.value === null,
    value: write.value ?? noBytes,
    contentType: write.contentType,
    meta: write.meta,
    ttlMs: write.ttlMs,
    context: context.finish(),
    headsOnly: write.headsOnly === true,
    contextTimeMs: write.contextTimeMs,
    coversAllHeld: write.coversAllHeld,
    writeQuorum: String(options.w),
    returnObject: options.returnObject,
    strict: !options.sloppy,
    localRegion: options.w === 'local_quorum' ? region : ''
  }
}

function toResult(
  frame: CoordinatedFrame,
  coordinator: string,
  options: WriteOptions,
  { ttlMs }: Write
): WriteResult {
  const reader = new ByteReader(frame.context)
  const context = decodeVector(reader)
  const { headsOnly, contextTimeMs, contentHash, answered, asked, hinted } = frame
  const versions = options.returnObject ? decodeForeignObject(frame.object) : null
  // A coordinator of an earlier release does not report the expiry. Its clock, which the expiry counts from, is in the reply.
  const isUnreported = ttlMs > 0 && frame.expiresAtMs === 0
  const expiresAtMs = isUnreported ? contextTimeMs + ttlMs : frame.expiresAtMs
  const counts = { answered, asked, hinted }
  return {
    context,
    headsOnly,
    contextTimeMs,
    contentHash,
    expiresAtMs,
    coordinator,
    ...counts,
    versions
  }
}

function parseQuorum(text: string): QuorumSpec {
  const spec = /^\d+$/.test(text) ? Number(text) : text
  if (!isQuorumSpec(spec)) throw new AnnealError('bad_parameter', `"${text}" is no quorum`)
  return spec
}
