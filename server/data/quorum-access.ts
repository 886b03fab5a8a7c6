import { toHex } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import type { QuorumSpec } from '../../ring/replication.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { lastModifiedMs } from '../../storage/versions/timestamp.ts'
import { latestTimeOf, type Version, type Versions } from '../../storage/versions/version.ts'
import { emptyVector } from '../../storage/versions/version-vector.ts'
import {
  bytesOfWrite,
  type Content,
  type DeleteWrite,
  type Expiry,
  type PutWrite,
  type Write,
  type WriteContext
} from '../../storage/versions/write.ts'
import { transferMs } from '../process/request-memory.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { KeyReadResult } from '../quorum/read/key-read.ts'
import type { ReadCoordinator } from '../quorum/read/read-coordinator.ts'
import { type ClientContext, decodeContext } from '../quorum/signed-context.ts'
import type { KeyWrite, WriteResult } from '../quorum/write/key-write.ts'
import type { WriteCoordinator } from '../quorum/write/write-coordinator.ts'
import { isRefusal, notStored, timedOutBeforeStart } from '../quorum/write/write-errors.ts'
import { unmetCondition } from './conditions.ts'
import {
  etagOf,
  type KeyView,
  type RequestOptions,
  type SetRequest,
  type StableReadOptions,
  type WriteRequest
} from './data-request.ts'

type QuorumAccessContext = Pick<CoordinatorContext, 'config' | 'clock' | 'cluster' | 'keys'>

/** The read that a delete without a context leaves to the coordinator of its write. */
export type DeferredRead = Pick<KeyWrite, 'readQuorum' | 'readHere'>

const writeAttemptsMax = 2

/** Turns requests into the quorum reads and writes that plain keys and documents share, with the defaults of their bucket. */
export class QuorumAccess {
  readonly #context: QuorumAccessContext
  readonly #reads: ReadCoordinator
  readonly #writes: WriteCoordinator

  constructor(context: QuorumAccessContext, reads: ReadCoordinator, writes: WriteCoordinator) {
    this.#context = context
    this.#reads = reads
    this.#writes = writes
  }

  /** Reads a key with the default timeout. Errors: those of `ReadCoordinator.readStable`. */
  readStable(key: ObjectKey, { r, sloppy }: StableReadOptions): Promise<KeyReadResult> {
    const timeoutMs = this.#context.config.http.defaultTimeoutMs
    return this.#reads.readStable(key, {
      r,
      sloppy,
      timeoutMs,
      isDefaultTimeout: true,
      atLeast: null
    })
  }

  /** Decodes the context of a request, or returns null if it has none. Errors: `bad_context`. */
  decodeContext(key: ObjectKey, { context }: RequestOptions): ClientContext | null {
    return context === undefined ? null : decodeContext(this.#context.keys, key, context)
  }

  /** Reads a key. The result includes what the client has seen in `atLeast`. Errors: those of `ReadCoordinator.read`. */
  read(
    bucket: string,
    key: ObjectKey,
    request: RequestOptions,
    atLeast: ClientContext | null
  ): Promise<KeyReadResult> {
    const { http, replication } = this.#context.config
    return this.#reads.read(key, {
      r: this.readQuorum(bucket, request),
      timeoutMs: request.timeoutMs ?? http.defaultTimeoutMs,
      isDefaultTimeout: request.timeoutMs === undefined,
      sloppy: request.sloppy ?? replication.sloppy,
      atLeast,
      memory: request.memory,
      caller: request.caller,
      trace: request.trace
    })
  }

  /** Reads a key for a write that has not started. Errors: those of `read`, with the detail `stored: false`. */
  readBeforeWrite(bucket: string, key: ObjectKey, request: RequestOptions): Promise<KeyReadResult> {
    return this.read(bucket, key, request, null).catch((thrown: unknown) => {
      throw notStored(thrown)
    })
  }

  /** Returns the versions that a `set` finds. */
  async readBeforeSet(bucket: string, key: ObjectKey, request: SetRequest): Promise<Versions> {
    return request.isKnownAbsent ? [] : (await this.readBeforeWrite(bucket, key, request)).versions
  }

  /**
   * Runs a write. Its timeout counts from the monotonic time `startedMs`, so that a read before the write shares it.
   * Errors: `timeout`, and those of `WriteCoordinator.write`.
   */
  async coordinate(
    bucket: string,
    key: ObjectKey,
    write: Write,
    request: WriteRequest,
    startedMs: number,
    deferred?: DeferredRead
  ): Promise<WriteResult> {
    const { config, clock } = this.#context
    const timeoutMs =
      request.timeoutMs ?? config.http.defaultTimeoutMs + transferMs(bytesOfWrite(write))
    for (let attempt = 1; ; attempt++) {
      const leftMs = Math.ceil(timeoutMs - (clock.monotonic() - startedMs))
      if (leftMs <= 0) throw timedOutBeforeStart(timeoutMs)
      try {
        return await this.#writes.write({
          ...deferred,
          key,
          change: write,
          w: this.writeQuorum(bucket, request),
          localRegion: undefined,
          timeoutMs: leftMs,
          wantedMs: await (request.stillWanted?.() ?? startedMs),
          stillWanted: request.stillWanted,
          notAfterMs: null,
          memory: request.memory,
          trace: request.trace,
          sloppy: request.sloppy ?? config.replication.sloppy,
          returnObject: request.returnObject === true
        })
      } catch (thrown) {
        // A write is refused, and has stored nothing, if a process pause has delayed it. Its client is usually still
        // waiting, which the next attempt checks again.
        const hasTime = clock.monotonic() - startedMs < timeoutMs
        const wasRefusedAsLate = isRefusal(thrown) && AnnealError.from(thrown).code === 'overloaded'
        if (attempt === writeAttemptsMax || !hasTime || !wasRefusedAsLate) throw thrown
      }
    }
  }

  /** Returns the `r` of the request, or else that of the bucket, or else that of the node. */
  readQuorum(bucket: string, { r }: RequestOptions): QuorumSpec {
    const { cluster, config } = this.#context
    return r ?? cluster.propertiesOf(bucket).r ?? config.replication.r
  }

  /** Returns the `w` of the request, or else that of the bucket, or else that of the node. */
  writeQuorum(bucket: string, { w }: RequestOptions): QuorumSpec {
    const { cluster, config } = this.#context
    return w ?? cluster.propertiesOf(bucket).w ?? config.replication.w
  }
}

/** Checks the conditions of a write against a read. Errors: `precondition_failed`. */
export function checkConditions(
  { conditions = {}, onConditionRead }: WriteRequest,
  view: KeyView
): void {
  onConditionRead?.(view)
  const modifiedMs = latestTimeOf(view.siblings)
  const unmet = unmetCondition(
    conditions,
    view.state === 'found' ? { etag: view.etag, modifiedMs } : null
  )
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
  return toHex(hash64(...siblings.map((version) => version.contentHash)))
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
