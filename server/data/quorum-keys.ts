import { AnnealError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { type QuorumSpec, replicaCount } from '../../ring/replication.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { lastModifiedMs } from '../../storage/versions/timestamp.ts'
import { liveVersions, type Version, type Versions } from '../../storage/versions/version.ts'
import { covers, emptyVector } from '../../storage/versions/version-vector.ts'
import type {
  Content,
  DeleteWrite,
  Expiry,
  PutWrite,
  Write,
  WriteContext
} from '../../storage/versions/write.ts'
import { checkQuorumLevel } from '../quorum/available-quorum.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { noReplicas } from '../quorum/quorum.ts'
import type { KeyReadResult } from '../quorum/read/quorum-read.ts'
import type { ReadCoordinator } from '../quorum/read/read-coordinator.ts'
import type { RowDigest } from '../quorum/read/replica-reader.ts'
import { type ClientContext, decodeContext } from '../quorum/signed-context.ts'
import type { WriteResult } from '../quorum/write/key-write.ts'
import type { WriteCoordinator } from '../quorum/write/write-coordinator.ts'
import { notStored } from '../quorum/write/write-errors.ts'
import { unmetCondition } from './conditions.ts'
import {
  etagOf,
  type KeyView,
  type RequestOptions,
  type SetRequest,
  type StableReadOptions,
  type StableView,
  type Started,
  type WriteRequest
} from './data-request.ts'

/**
 * Turns requests into quorum reads and writes, with the defaults of their bucket. Plain keys and documents add their own
 * writes, and their own way to show the versions.
 */
export abstract class QuorumKeys {
  protected readonly context: CoordinatorContext
  readonly #reads: ReadCoordinator
  readonly #writes: WriteCoordinator

  constructor(context: CoordinatorContext, reads: ReadCoordinator, writes: WriteCoordinator) {
    this.context = context
    this.#reads = reads
    this.#writes = writes
  }

  get(bucket: string, key: ObjectKey, request: Started<RequestOptions>): Promise<KeyView> {
    const atLeast = this.decodeContext(key, request)
    const reading = request.listed
      ? this.#readListed(key, request.listed, request).then(
          (own) => own ?? this.read(bucket, key, request, atLeast)
        )
      : this.read(bucket, key, request, atLeast)
    return reading.then((result) => {
      this.context.keyCosts.noteGet(key, result.versions)
      return this.viewOf(key, result, request)
    })
  }

  /** Errors: those of `ReadCoordinator.readStable`. */
  async getStable(key: ObjectKey, request: Started<StableReadOptions>): Promise<StableView> {
    const own = request.listed && (await this.#readListed(key, request.listed, request))
    const result = own ?? (await this.readStable(key, request))
    return { ...result, view: await this.viewOf(key, result, {}) }
  }

  /** Shows versions that a listing has brought, as a read would. */
  show(key: ObjectKey, versions: Versions, request: RequestOptions): KeyView | Promise<KeyView> {
    return this.viewOf(key, listedResultOf(versions), request)
  }

  async #readListed(
    key: ObjectKey,
    listed: RowDigest,
    { memory, trace }: RequestOptions
  ): Promise<KeyReadResult | null> {
    using hold = this.context.memory.partOf(memory)
    const versions = await this.#reads.reader.readOwnCopy(key, listed, hold, trace)
    return versions && listedResultOf(versions)
  }

  protected abstract viewOf(
    key: ObjectKey,
    result: KeyReadResult,
    request: RequestOptions
  ): KeyView | Promise<KeyView>

  protected readStable(
    key: ObjectKey,
    request: Started<StableReadOptions>
  ): Promise<KeyReadResult> {
    const { r, sloppy } = request
    return this.#reads.readStable(key, { r, sloppy, atLeast: null }, request)
  }

  /** Decodes the context of a request, or returns null if it has none. Errors: `bad_context`. */
  protected decodeContext(key: ObjectKey, { context }: RequestOptions): ClientContext | null {
    return context === undefined ? null : decodeContext(this.context.keys, key, context)
  }

  /** Reads a key. The result includes what the client has seen in `atLeast`. Errors: those of `ReadCoordinator.read`. */
  protected read(
    bucket: string,
    key: ObjectKey,
    request: Started<RequestOptions>,
    atLeast: ClientContext | null
  ): Promise<KeyReadResult> {
    const r = quorumSpecFor(this.context, 'r', bucket, request)
    const sloppy = request.sloppy ?? this.context.config.replication.sloppy
    const reading = this.#reads.read(key, { r, sloppy, atLeast }, request)
    return r === 'available' ? reportingMinority(reading, request) : reading
  }

  /** Returns the quorum of a read before a write. A write that is to stay available must not fail at its read, unless the request names `r`. */
  protected readQuorumBeforeWrite(bucket: string, request: RequestOptions): QuorumSpec {
    const r = quorumSpecFor(this.context, 'r', bucket, request)
    if (r !== 'quorum' || request.r !== undefined) return r
    return quorumSpecFor(this.context, 'w', bucket, request) === 'available' ? 'available' : r
  }

  /** Reads a key for a write that has not started. Errors: those of `read`, with the detail `stored: false`. */
  protected readBeforeWrite(
    bucket: string,
    key: ObjectKey,
    request: Started<RequestOptions>
  ): Promise<KeyReadResult> {
    const r = this.readQuorumBeforeWrite(bucket, request)
    return this.read(bucket, key, { ...request, r }, null).catch((thrown: unknown) => {
      throw notStored(thrown)
    })
  }

  /**
   * Like `readBeforeWrite`, with the quorum `r`. If that is out of reach and the request names no `r`, the read needs no more
   * replicas than its write.
   */
  protected async readWithinReach(
    bucket: string,
    key: ObjectKey,
    request: Started<RequestOptions>,
    r: QuorumSpec,
    atLeast: ClientContext | null
  ): Promise<KeyReadResult> {
    try {
      return await this.read(bucket, key, { ...request, r }, atLeast).catch((thrown: unknown) => {
        if (AnnealError.from(thrown).code !== 'quorum_unavailable' || request.r !== undefined)
          throw thrown
        const w = quorumSpecFor(this.context, 'w', bucket, request)
        return this.read(bucket, key, { ...request, r: w }, atLeast)
      })
    } catch (thrown) {
      throw notStored(thrown)
    }
  }

  /**
   * Returns the quorum of the read before a delete. It uses `w` instead of an `r` of one replica: the coordinator could
   * answer such a read alone, and the write needs `w` replicas anyway.
   */
  protected deleteReadQuorum(bucket: string, request: RequestOptions): QuorumSpec {
    const r = this.readQuorumBeforeWrite(bucket, request)
    if (r !== 1 && r !== 'one') return r
    const w = quorumSpecFor(this.context, 'w', bucket, request)
    const replicas = replicaCount(this.context.cluster.ring.replication)
    // An invalid `w` is left to the write, so that the error names the right parameter.
    return typeof w === 'number' && (w < 1 || w > replicas) ? r : w
  }

  /** Checks the read before a delete that must remove only what its context has seen. Errors: `precondition_failed`. */
  protected checkAllSeen(found: Versions, seen: ClientContext | null): void {
    const live = liveVersions(found, this.context.clock.now())
    if (live.every(({ dot }) => covers(seen?.context ?? emptyVector, dot))) return
    const message = 'the key was written after the read of this context, so nothing was deleted'
    throw new AnnealError('precondition_failed', message)
  }

  /** Returns the versions that a `set` finds. */
  protected async readBeforeSet(
    bucket: string,
    key: ObjectKey,
    request: Started<SetRequest>
  ): Promise<Versions> {
    return request.isKnownAbsent ? [] : (await this.readBeforeWrite(bucket, key, request)).versions
  }

  /** Writes a key. The result of a patch always has the document. Errors: those of `WriteCoordinator.write`. */
  protected write(
    bucket: string,
    key: ObjectKey,
    change: Write,
    request: Started<WriteRequest>
  ): Promise<WriteResult> {
    const terms = {
      w: quorumSpecFor(this.context, 'w', bucket, request),
      sloppy: request.sloppy ?? this.context.config.replication.sloppy,
      returnObject: change.kind === 'patch' || request.returnObject === true
    }
    const writing = this.#writes.write(key, change, terms, request)
    return terms.w === 'available' ? reportingMinority(writing, request) : writing
  }
}

async function reportingMinority<Result extends { readonly isMinority: boolean }>(
  step: Promise<Result>,
  { onMinority }: RequestOptions
): Promise<Result> {
  const result = await step
  if (result.isMinority) onMinority?.()
  return result
}

function listedResultOf(versions: Versions): KeyReadResult {
  return { versions, ...noReplicas, isSloppy: false, isMinority: false }
}

/** Returns `r` or `w`: that of the request, or else that of the bucket, or else that of the node. Errors: `bad_parameter`. */
export function quorumSpecFor(
  { cluster, config }: Pick<CoordinatorContext, 'cluster' | 'config'>,
  name: 'r' | 'w',
  bucket: string,
  request: RequestOptions
): QuorumSpec {
  const spec = request[name] ?? cluster.propertiesOf(bucket)[name] ?? config.replication[name]
  checkQuorumLevel(cluster, name, spec)
  return spec
}

/** Checks the conditions of a write against a read. Errors: `precondition_failed`. */
export function checkConditions(
  { conditions = {}, onConditionRead }: WriteRequest,
  view: KeyView
): void {
  onConditionRead?.(view)
  const unmet = unmetCondition(conditions, view.state === 'found' ? view.etag : null)
  if (unmet !== null) throw new AnnealError('precondition_failed', unmet)
}

/** Returns the function that gives a version the time which a client sees as `Last-Modified`. */
export function asShownAt(nowMs: number): (version: Version) => Version {
  return (version) => {
    const timeMs = lastModifiedMs(version.timeMs, nowMs)
    return timeMs === version.timeMs ? version : { ...version, timeMs }
  }
}

/** Returns the ETag of a key with these siblings. It is empty for a key without a value. */
export function etagOfAll(siblings: Versions): string {
  const [first] = siblings
  if (first === undefined) return ''
  if (siblings.length === 1) return etagOf(first)
  return hash64(...siblings.map((version) => version.contentHash)).toHex()
}

/** Returns the context of a write. `seen` is null if the client has sent none. */
export function writeContextOf(seen: ClientContext | null): WriteContext {
  return {
    context: seen?.context ?? emptyVector,
    contextTimeMs: seen?.timeMs ?? 0,
    contextExtent: seen?.headsOnly ? 'heads' : 'whole'
  }
}

export function putWriteOf(
  { value, contentType, meta }: Content,
  expiry: Expiry,
  seen: ClientContext | null
): PutWrite {
  return {
    kind: 'put',
    value,
    contentType,
    meta,
    expiry,
    siblings: [],
    coversAllHeld: false,
    ...writeContextOf(seen)
  }
}

export function deleteWriteOf(seen: ClientContext | null): DeleteWrite {
  return { kind: 'delete', coversAllHeld: seen === null, ...writeContextOf(seen) }
}
