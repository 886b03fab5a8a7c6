import { toHex } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { contentTypeBytesMax } from '../../core/limits.ts'
import type { Clock } from '../../core/ports.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import type { QuorumSpec } from '../../ring/cluster-metadata.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Write } from '../../storage/versions/apply-write.ts'
import { contextOfShown } from '../../storage/versions/causal-context.ts'
import {
  contextOf,
  isLive,
  latestTimeOf,
  type Meta,
  type Version,
  type Versions
} from '../../storage/versions/version.ts'
import { emptyVector } from '../../storage/versions/version-vector.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { type ClientContext, decodeContext, encodeContext } from './context-token.ts'
import { keyOf } from './coordinator-context.ts'
import type { ReadCoordinator, ReadResult } from './read/read-coordinator.ts'
import type { WriteCoordinator } from './write/write-coordinator.ts'
import { isBegunTooLate } from './write/write-operation.ts'

export interface DataLimits {
  readonly maxKeyBytes: number
  readonly maxValueBytes: number
}

export interface DataServiceOptions {
  readonly cluster: ClusterState
  readonly reads: ReadCoordinator
  readonly writes: WriteCoordinator
  readonly keys: ClusterKeys
  readonly clock: Clock
  /** See `OpenedIngest`. */
  readonly expiryMsOf: (key: ObjectKey) => number
  /** How many a context may have: see `contextEntriesFor`. */
  readonly contextEntries: () => number
  readonly limits: DataLimits
  readonly defaults: {
    readonly r: QuorumSpec
    readonly w: QuorumSpec
    readonly sloppy: boolean
    readonly timeoutMs: number
  }
}

/** What may come with any data request. */
export interface RequestOptions {
  readonly r?: QuorumSpec | undefined
  readonly w?: QuorumSpec | undefined
  readonly timeoutMs?: number | undefined
  /** Whether other nodes may stand in for replicas that cannot be reached. */
  readonly sloppy?: boolean | undefined
  /** A Causal-Context token; absent where the client has seen nothing. */
  readonly context?: string | undefined
}

export interface WriteRequest extends RequestOptions {
  /**
   * Shown what a read quorum holds before the write, throws where the write is not to be made. Best effort: between
   * this look and the write, others may write. Both together have the time of one request.
   */
  readonly precondition?: ((view: KeyView) => void) | undefined
  /** Whether a write without a context replaces what its precondition was shown, instead of being blind. */
  readonly replacesChecked?: boolean | undefined
  /**
   * Called right before the write begins: resolves with the time, on the monotonic clock, at which the client was known to wait.
   * Absent: when the request was made. Errors: rejects where the client has left, and nothing is written.
   */
  readonly stillWanted?: (() => Promise<number>) | undefined
}

export interface PutRequest extends WriteRequest {
  readonly value: Uint8Array
  readonly contentType: string
  readonly meta: Meta
  /** 0: never expires. Absent: as the bucket says. */
  readonly ttlSeconds?: number | undefined
  readonly returnObject?: boolean | undefined
}

/** A key as a client sees it. */
export interface KeyView {
  /** `deleted`: nothing is left but the memory of a delete or of an expiry. */
  readonly state: 'found' | 'deleted' | 'none'
  /** The values; several where writes had not seen each other. */
  readonly siblings: Versions
  /** Null for `none`: there is nothing to have seen. */
  readonly context: string | null
  readonly etag: string
  readonly answered: number
  readonly asked: number
  /** How many of those that answered stood in for a replica. */
  readonly hinted: number
}

export interface WriteReceipt {
  readonly context: string
  readonly etag: string
  /** When the written value expires; 0: never. */
  readonly expiresAtMs: number
  /** The node that coordinated the write: this one, or a replica that it was passed on to. */
  readonly coordinator: string
  readonly answered: number
  readonly asked: number
  /** How many of those that answered stood in for a replica. */
  readonly hinted: number
  /** The key as it is after the write, where it was asked for. */
  readonly view: KeyView | null
}

/**
 * Get, put and delete as applications know them: checks limits, opens and seals contexts, fills in the defaults of the
 * bucket, and turns versions into values.
 */
export class DataService {
  readonly #options: DataServiceOptions

  constructor(options: DataServiceOptions) {
    this.#options = options
  }

  /** Errors: `bad_key`, `bad_context`, and those of the read coordinator. */
  async get(bucket: string, key: string, request: RequestOptions): Promise<KeyView> {
    const objectKey = this.#checkedKey(bucket, key)
    return this.#read(bucket, objectKey, request, this.#openContext(objectKey, request))
  }

  /** Errors: `bad_key`, `bad_context`, `bad_parameter`, `value_too_large`, and those of the write coordinator. */
  async put(bucket: string, key: string, request: PutRequest): Promise<WriteReceipt> {
    const { maxValueBytes } = this.#options.limits
    if (request.value.length > maxValueBytes) {
      throw new AnnealError(
        'value_too_large',
        `the value has ${request.value.length} bytes and may have ${maxValueBytes}`,
        { maxValueBytes }
      )
    }
    const objectKey = this.#checkedKey(bucket, key)
    const seen = this.#openContext(objectKey, request)
    const ttlSeconds =
      request.ttlSeconds ?? this.#options.cluster.propertiesOf(bucket).ttlSeconds ?? 0
    const { value, contentType, meta } = request
    checkContentType(contentType)
    const write: Write = {
      value,
      contentType,
      meta,
      ttlMs: ttlSeconds * 1000,
      context: seen?.context ?? emptyVector,
      headsOnly: seen?.headsOnly ?? false,
      contextTimeMs: seen?.timeMs ?? 0,
      coversAllHeld: false
    }
    return this.#write(bucket, objectKey, write, request, request.returnObject === true)
  }

  /**
   * Without a context everything is deleted that a read finds, and all that the coordinator knows. Errors: as `put`.
   */
  async delete(bucket: string, key: string, request: WriteRequest): Promise<WriteReceipt> {
    const objectKey = this.#checkedKey(bucket, key)
    const seen = this.#openContext(objectKey, request)
    const write: Write = {
      value: null,
      contentType: '',
      meta: [],
      ttlMs: 0,
      context: seen?.context ?? emptyVector,
      headsOnly: seen?.headsOnly ?? false,
      contextTimeMs: seen?.timeMs ?? 0,
      coversAllHeld: seen === null
    }
    if (seen !== null || request.precondition !== undefined) {
      return this.#write(bucket, objectKey, write, request, false)
    }
    return this.#deleteWhatIsThere(bucket, objectKey, write, request)
  }

  /** A node that has just come back may know nothing yet of what it is to delete. Where no quorum can be read it must do. */
  async #deleteWhatIsThere(
    bucket: string,
    key: ObjectKey,
    write: Write,
    request: WriteRequest
  ): Promise<WriteReceipt> {
    const { clock, defaults } = this.#options
    const { timeoutMs = defaults.timeoutMs } = request
    const startedMs = clock.monotonic()
    const reading = this.#find(bucket, key, { ...request, timeoutMs: timeoutMs / 2 }, null)
    const { versions } = await reading.catch((thrown: unknown) => {
      if (thrown instanceof AnnealError && thrown.code !== 'bad_parameter') return { versions: [] }
      throw thrown
    })
    const leftMs = Math.ceil(timeoutMs - (clock.monotonic() - startedMs))
    if (leftMs <= 0) throw nothingWritten(timeoutMs, 'the key had been read')
    const covering = { ...replacing(write, versions), coversAllHeld: true }
    // This node may have stalled meanwhile: what was written since is not to go with a delete that was given up.
    const { stillWanted = async () => startedMs } = request
    return this.#write(bucket, key, covering, { ...request, timeoutMs: leftMs, stillWanted }, false)
  }

  /** Resolves when all writes have ended that this node carries out for others; they go on without it otherwise. */
  doneForPeers(): Promise<void> {
    return this.#options.writes.doneForPeers()
  }

  /** What the request asks for, else what the bucket does, else the node. */
  readQuorum(bucket: string, { r }: Pick<RequestOptions, 'r'>): QuorumSpec {
    const { cluster, defaults } = this.#options
    return r ?? cluster.propertiesOf(bucket).r ?? defaults.r
  }

  /** Errors: `bad_key` for a bucket or key that is empty, too long, or not text. */
  checkName(what: 'bucket' | 'key', text: string): Buffer {
    const bytes = Buffer.from(text)
    const { maxKeyBytes } = this.#options.limits
    if (bytes.length === 0) throw new AnnealError('bad_key', `the ${what} is empty`)
    if (bytes.length > maxKeyBytes) {
      throw new AnnealError(
        'bad_key',
        `the ${what} has ${bytes.length} bytes and may have ${maxKeyBytes}`,
        { maxKeyBytes }
      )
    }
    if (!text.isWellFormed())
      throw new AnnealError('bad_key', `the ${what} is not well-formed Unicode`)
    return bytes
  }

  async #read(
    bucket: string,
    key: ObjectKey,
    request: RequestOptions,
    atLeast: ClientContext | null
  ): Promise<KeyView> {
    return this.#viewOf(key, await this.#find(bucket, key, request, atLeast))
  }

  #viewOf(key: ObjectKey, { versions, answered, asked, hinted }: ReadResult): KeyView {
    const { keys, clock, contextEntries } = this.#options
    const nowMs = clock.now()
    const siblings = versions.filter((version) => isLive(version, nowMs))
    const state = siblings.length > 0 ? 'found' : versions.length > 0 ? 'deleted' : 'none'
    const seen = siblings.length === versions.length ? versions : this.#seenIn(key, versions)
    const shown = { ...contextOfShown(seen, contextEntries()), timeMs: latestTimeOf(versions) }
    const context = state === 'none' ? null : encodeContext(keys.context, key, shown)
    return { state, siblings, context, etag: etagOfAll(siblings), answered, asked, hinted }
  }

  /**
   * What somebody has seen who was shown these, and may write over. A value that has expired by the clock of this node alone
   * was hidden, and comes back once the clock is right.
   */
  #seenIn(key: ObjectKey, versions: Versions): Versions {
    const { clock, expiryMsOf } = this.#options
    const nowMs = clock.now()
    const hasExpired = (version: Version) => !version.tombstone && !isLive(version, nowMs)
    if (!versions.some(hasExpired)) return versions
    const expiryMs = expiryMsOf(key)
    return versions.filter((version) => !hasExpired(version) || !isLive(version, expiryMs))
  }

  #find(
    bucket: string,
    key: ObjectKey,
    request: RequestOptions,
    atLeast: ClientContext | null
  ): Promise<ReadResult> {
    const { reads, defaults } = this.#options
    return reads.read(key, {
      r: this.readQuorum(bucket, request),
      timeoutMs: request.timeoutMs ?? defaults.timeoutMs,
      sloppy: request.sloppy ?? defaults.sloppy,
      atLeast
    })
  }

  /** Whether the write may be made: throws, or answers with the write, and the time that is left for it. */
  async #checked(
    bucket: string,
    key: ObjectKey,
    write: Write,
    request: WriteRequest,
    precondition: (view: KeyView) => void
  ): Promise<{ readonly write: Write; readonly timeoutMs: number }> {
    const { clock, defaults } = this.#options
    const { context, replacesChecked = false, timeoutMs = defaults.timeoutMs } = request
    const startedMs = clock.monotonic()
    const found = await this.#find(bucket, key, request, null).catch((thrown: unknown) => {
      throw notStored(AnnealError.from(thrown))
    })
    precondition(this.#viewOf(key, found))
    const leftMs = Math.ceil(timeoutMs - (clock.monotonic() - startedMs))
    if (leftMs > 0) {
      const replaces = context === undefined && (replacesChecked || write.value === null)
      const replaced = replaces ? replacing(write, this.#seenIn(key, found.versions)) : write
      // What was not looked at goes with a delete that names no version, and with no other.
      const coversAllHeld = write.coversAllHeld && !replacesChecked
      return { write: { ...replaced, coversAllHeld }, timeoutMs: leftMs }
    }
    throw nothingWritten(timeoutMs, 'the conditions had been checked')
  }

  async #write(
    bucket: string,
    key: ObjectKey,
    write: Write,
    request: WriteRequest,
    returnObject: boolean
  ): Promise<WriteReceipt> {
    const { writes, cluster, defaults, keys, clock } = this.#options
    const { precondition, timeoutMs = defaults.timeoutMs } = request
    const startedMs = clock.monotonic()
    const { stillWanted = async () => startedMs } = request
    const checked =
      precondition === undefined
        ? { write, timeoutMs }
        : await this.#checked(bucket, key, write, request, precondition)
    const begin = async (leftMs: number) =>
      writes.write(key, checked.write, {
        w: request.w ?? cluster.propertiesOf(bucket).w ?? defaults.w,
        timeoutMs: leftMs,
        wantedMs: await stillWanted(),
        sloppy: request.sloppy ?? defaults.sloppy,
        returnObject
      })
    const begunMs = clock.monotonic()
    const result = await begin(checked.timeoutMs).catch((thrown: unknown) => {
      // A stall came between: the client is looked at again, and most still wait.
      const leftMs = checked.timeoutMs - (clock.monotonic() - begunMs)
      if (leftMs > 0 && isBegunTooLate(thrown)) return begin(leftMs)
      throw thrown
    })
    const { answered, asked, hinted, coordinator, versions, contentHash, expiresAtMs } = result
    const counts = { answered, asked, hinted }
    const { context, headsOnly, contextTimeMs: timeMs } = result
    return {
      context: encodeContext(keys.context, key, { context, headsOnly, timeMs }),
      etag: etagOfHash(contentHash),
      expiresAtMs,
      coordinator,
      ...counts,
      view: versions && this.#viewOf(key, { versions, ...counts })
    }
  }

  #checkedKey(bucket: string, key: string): ObjectKey {
    return keyOf(this.checkName('bucket', bucket), this.checkName('key', key))
  }

  #openContext(key: ObjectKey, { context }: RequestOptions): ClientContext | null {
    return context === undefined ? null : decodeContext(this.#options.keys.context, key, context)
  }
}

/**
 * The write of somebody who has seen all this. Not by way of a token, which cannot carry every context: a delete is the way
 * back from the longest.
 */
function replacing(write: Write, versions: Versions): Write {
  if (versions.length === 0) return write
  const contextTimeMs = latestTimeOf(versions)
  return { ...write, context: contextOf(versions), contextTimeMs, coversAllHeld: false }
}

function nothingWritten(timeoutMs: number, when: string): AnnealError {
  const detail = `the ${timeoutMs} ms were over when ${when}: nothing was written`
  return new AnnealError('timeout', detail, { stored: false })
}

/** What a write is refused with that has failed before it began: without a word, it might have been stored. */
function notStored({ code, message, details, cause }: AnnealError): AnnealError {
  return new AnnealError(code, message, { ...details, stored: false }, cause)
}

const headerValue = /^[\t\x20-\x7e\x80-\xff]+$/

/** It is given back as a header, so whatever cannot be one would make the value unreadable. */
function checkContentType(contentType: string): void {
  const parameter = 'Content-Type'
  if (contentType.length > contentTypeBytesMax) {
    throw new AnnealError(
      'bad_parameter',
      `the content type has ${contentType.length} characters and may have ${contentTypeBytesMax}`,
      { parameter }
    )
  }
  if (!headerValue.test(contentType)) {
    throw new AnnealError(
      'bad_parameter',
      'the content type is empty or has characters that no header can have: give one such as text/plain',
      { parameter }
    )
  }
}

/** Names one version: equal only for the same write. */
export function etagOf(version: Version): string {
  return etagOfHash(version.contentHash)
}

const etagBytes = Buffer.alloc(8)

// By way of a buffer that is kept: a view of a fresh digest makes V8 move its bytes out of the heap first.
function etagOfHash(contentHash: Uint8Array): string {
  for (let i = 0; i < etagBytes.length; i++) etagBytes[i] = contentHash[i] ?? 0
  return etagBytes.toString('hex')
}

function etagOfAll(siblings: Versions): string {
  const [first] = siblings
  if (first === undefined) return ''
  if (siblings.length === 1) return etagOf(first)
  return toHex(hash64(...siblings.map((version) => version.contentHash)))
}
