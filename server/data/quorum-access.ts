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
import type { KeyWrite } from '../quorum/write/key-write.ts'
import type { WriteCoordinator } from '../quorum/write/write-coordinator.ts'
import { isRefusal, notStored, timedOutBeforeStart } from '../quorum/write/write-errors.ts'
import { unmetCondition } from './conditions.ts'
import {
  etagOf,
  type KeyView,
  type RequestOptions,
  type SetRequest,
  type WriteRequest
} from './data-request.ts'

/** Turns requests into the quorum reads and writes that plain keys and documents share, with the defaults of their bucket. */
export class QuorumAccess {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  readonly #writes: WriteCoordinator

  constructor(context: CoordinatorContext, reads: ReadCoordinator, writes: WriteCoordinator) {
    this.#context = context
    this.#reads = reads
    this.#writes = writes
  }

  readStable(key: ObjectKey, r: QuorumSpec, sloppy: boolean): Promise<KeyReadResult> {
    const timeoutMs = this.#context.config.http.defaultTimeoutMs
    return this.#reads.readStable(key, {
      r,
      sloppy,
      timeoutMs,
      isDefaultTimeout: true,
      atLeast: null
    })
  }

  /** Returns null for a request without a context. */
  decodeContext(key: ObjectKey, { context }: RequestOptions): ClientContext | null {
    return context === undefined ? null : decodeContext(this.#context.keys, key, context)
  }

  read(bucket: string, key: ObjectKey, request: RequestOptions, atLeast: ClientContext | null) {
    const { http, replication } = this.#context.config
    const {
      timeoutMs = http.defaultTimeoutMs,
      sloppy = replication.sloppy,
      memory,
      caller,
      trace
    } = request
    const r = this.readQuorum(bucket, request)

    const isDefaultTimeout = request.timeoutMs === undefined
    return this.#reads.read(key, {
      r,
      timeoutMs,
      isDefaultTimeout,
      sloppy,
      atLeast,
      memory,
      caller,
      trace
    })
  }

  readBeforeWrite(bucket: string, key: ObjectKey, request: RequestOptions) {
    return this.read(bucket, key, request, null).catch((thrown: unknown) => {
      throw notStored(thrown)
    })
  }

  /** Returns the versions that a `set` finds. */
  async readBeforeSet(bucket: string, key: ObjectKey, request: SetRequest): Promise<Versions> {
    return request.isKnownAbsent ? [] : (await this.readBeforeWrite(bucket, key, request)).versions
  }

  async coordinate(
    bucket: string,
    key: ObjectKey,
    write: Write,
    request: WriteRequest,
    startedMs: number,
    deferred?: Pick<KeyWrite, 'readQuorum' | 'readHere'>
  ) {
    const { config, clock } = this.#context
    const { timeoutMs = config.http.defaultTimeoutMs + transferMs(bytesOfWrite(write)) } = request
    for (let isRetry = false; ; isRetry = true) {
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
        // Most clients are still waiting after a process pause, so check again and retry once.
        const hasTime = clock.monotonic() - startedMs < timeoutMs
        const isTooLate = isRefusal(thrown) && AnnealError.from(thrown).code === 'overloaded'
        if (isRetry || !hasTime || !isTooLate) throw thrown
      }
    }
  }

  readQuorum(bucket: string, { r }: RequestOptions): QuorumSpec {
    const { cluster, config } = this.#context
    return r ?? cluster.propertiesOf(bucket).r ?? config.replication.r
  }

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

export function asShownAt(nowMs: number): (version: Version) => Version {
  return (version) => {
    const timeMs = lastModifiedMs(version.timeMs, nowMs)
    return timeMs === version.timeMs ? version : { ...version, timeMs }
  }
}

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
