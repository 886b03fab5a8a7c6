import { noBytes, toHex } from '../../core/bytes.ts'
import { AnnealError, expectedError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { contextEntriesMax } from '../../core/limits.ts'
import { replicaCount } from '../../ring/replication.ts'
import { emptyDocument } from '../../storage/documents/document.ts'
import { encodeDocument, stateContentType } from '../../storage/documents/document-codec.ts'
import {
  copyDocument,
  observationOf,
  showDocument
} from '../../storage/documents/document-versions.ts'
import { deleteKey, isRemoval } from '../../storage/documents/patch.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import {
  bucketDropped,
  compareGenerations,
  firstGeneration,
  modeOf,
  storedBucket,
  typeOf
} from '../../storage/rows/stored-bucket.ts'
import { bytesOf, type Write } from '../../storage/versions/apply-write.ts'
import { liveVersions } from '../../storage/versions/repeated-writes.ts'
import { contextOfShown } from '../../storage/versions/shortened-context.ts'
import { lastModifiedMs, nextTimestamp } from '../../storage/versions/timestamp.ts'
import {
  contextOf,
  isLive,
  latestTimeOf,
  type Version,
  type Versions
} from '../../storage/versions/version.ts'
import {
  covers,
  emptyVector,
  incarnationOf,
  makeActor
} from '../../storage/versions/version-vector.ts'
import type { QuorumSpec } from '../cluster/cluster-metadata.ts'
import { transferMs } from '../process/request-memory.ts'
import { keyOf } from '../replica/object-key.ts'
import { replacesChecked, unmetCondition } from './conditions.ts'
import type { ConsistentKeys } from './consistent/consistent-keys.ts'
import type { CoordinatorContext } from './coordinator-context.ts'
import {
  etagOf,
  type IncrementReceipt,
  type IncrementRequest,
  type KeyView,
  type PatchRequest,
  type PutRequest,
  type RequestOptions,
  type SetRequest,
  type ShownKey,
  type StableView,
  type TouchRequest,
  type WriteReceipt,
  type WriteRequest
} from './data-request.ts'
import type { ReadCoordinator } from './read/read-coordinator.ts'
import type { ReadResult } from './read/read-operation.ts'
import { type ClientContext, decodeContext, encodeContext } from './signed-context.ts'
import type { WriteResult } from './write/key-write.ts'
import {
  type GivenSibling,
  type SetReceipt,
  siblingsToWrite,
  survivorsOf
} from './write/set-siblings.ts'
import { checkContentType, checkSiblings, checkValueSize } from './write/value-limits.ts'
import type { WriteCoordinator } from './write/write-coordinator.ts'
import { isStartedTooLate, notStored, timedOutBeforeStart } from './write/write-errors.ts'

const specialties = { crdt: 'documents', consistent: 'increment and touch' }
const generationsPerRequestMax = 4

/**
 * The entry point of get, put and delete. Checks limits and preconditions, decodes and encodes
 * causal contexts, applies defaults, and calls the coordinators.
 */
export class DataService {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator
  readonly #writes: WriteCoordinator
  readonly #consistent: ConsistentKeys
  /** The patches of one group get the same object, which is joined once for all of them. */
  #lastShown: { readonly id: string; readonly shown: ShownKey } | null = null

  constructor(
    context: CoordinatorContext,
    reads: ReadCoordinator,
    writes: WriteCoordinator,
    consistent: ConsistentKeys
  ) {
    this.#consistent = consistent
    this.#context = context
    this.#reads = reads
    this.#writes = writes
  }

  /** Reads a key. Errors: `bad_key`, `bad_context`, and the errors of `ReadCoordinator.read`. */
  get(bucket: string, name: string, request: RequestOptions): Promise<KeyView> {
    return this.inCurrentGeneration(bucket, async () => {
      const key = this.checkKey(bucket, name)
      if (typeOf(key) === 'consistent') return this.#consistent.get(bucket, key, request)
      const atLeast = this.#decodeContext(key, request)
      return this.#viewOf(key, await this.#read(bucket, key, request, atLeast), request.asState)
    })
  }

  /** Reads a key for a watch. Errors: those of `ReadCoordinator.readStable`. */
  async getStable(key: ObjectKey, r: QuorumSpec, sloppy: boolean): Promise<StableView> {
    if (typeOf(key) === 'consistent') return this.#consistent.getStable(key)
    const timeoutMs = this.#context.config.http.defaultTimeoutMs
    const options = { r, sloppy, timeoutMs, isDefaultTimeout: true, atLeast: null }
    const result = await this.#reads.readStable(key, options)
    return { view: this.#viewOf(key, result), versions: result.versions, isSloppy: result.isSloppy }
  }

  /**
   * Writes a value. Errors: `bad_key`, `bad_context`, `value_too_large`, and the errors of `WriteCoordinator.write`.
   */
  put(bucket: string, name: string, request: PutRequest): Promise<WriteReceipt> {
    return this.inCurrentGeneration(bucket, () => this.#put(bucket, name, request))
  }

  #put(bucket: string, name: string, request: PutRequest): Promise<WriteReceipt> {
    const { config, cluster } = this.#context
    checkValueSize(request, config.limits)
    const key = this.checkKey(bucket, name)
    if (typeOf(key) === 'crdt') throw notADocument(bucket)
    checkContentType(request.contentType)
    if (typeOf(key) === 'consistent') return this.#consistent.put(bucket, key, request)
    const seen = this.#decodeContext(key, request)
    const ttlSeconds = request.ttlSeconds ?? cluster.propertiesOf(bucket).ttlSeconds ?? 0
    return this.#write(bucket, key, writeOf(request, ttlSeconds * 1000, seen), request)
  }

  /**
   * Deletes a key. Without a context, it deletes the versions that a read finds or the coordinator holds. Errors: as
   * `put` and `get`.
   */
  delete(bucket: string, name: string, request: WriteRequest): Promise<WriteReceipt> {
    return this.inCurrentGeneration(bucket, () => {
      const key = this.checkKey(bucket, name)
      if (typeOf(key) === 'crdt')
        return this.#patch(bucket, key, { ...request, operations: [deleteKey] })
      if (typeOf(key) === 'consistent') return this.#consistent.delete(bucket, key, request)
      const write = writeOf(tombstone, 0, this.#decodeContext(key, request))
      return this.#write(bucket, key, write, request)
    })
  }

  /**
   * Applies operations to a document, all or none. The receipt has the document. After `timeout`, or any error of a
   * quorum without `stored: false`, the patch may have been applied.
   *
   * Errors: `wrong_type`, `bad_body`, and those of `put`.
   */
  patch(bucket: string, name: string, request: PatchRequest): Promise<WriteReceipt> {
    return this.#onlyIn('crdt', bucket, name, request, (key) => this.#patch(bucket, key, request))
  }

  /** Adds to the number in a consistent key. Errors: `wrong_type`, `bad_parameter` for an overflow, and those of `put`. */
  increment(bucket: string, name: string, request: IncrementRequest): Promise<IncrementReceipt> {
    return this.#onlyIn('consistent', bucket, name, request, (key) =>
      this.#consistent.increment(bucket, key, request)
    )
  }

  /** Sets the expiry of a consistent key, which gives it a new revision. Errors: `not_found`, `wrong_type`, and those of `put`. */
  touch(bucket: string, name: string, request: TouchRequest): Promise<WriteReceipt> {
    return this.#onlyIn('consistent', bucket, name, request, (key) =>
      this.#consistent.touch(bucket, key, request)
    )
  }

  /** Runs a request that only one type of bucket has. */
  #onlyIn<T>(
    type: keyof typeof specialties,
    bucket: string,
    name: string,
    request: RequestOptions,
    run: (key: ObjectKey) => Promise<T>
  ): Promise<T> {
    return this.inCurrentGeneration(bucket, async () => {
      const key = this.checkKey(bucket, name)
      if (typeOf(key) === type) return run(key)
      // This node may not have heard of the bucket's type yet. A replica that has refuses the read, and the request starts again.
      await Promise.allSettled([this.#read(bucket, key, request, null)])
      const message = `bucket ${JSON.stringify(bucket)} has the type ${typeOf(key)}, and only a ${type} bucket has ${specialties[type]}: write the key with PUT, or create a bucket with {"type":"${type}"}`
      throw new AnnealError('wrong_type', message)
    })
  }

  /**
   * Gives a key these siblings as new versions, in one write: a replica stores all of them or none. A deleted or
   * expired key counts as absent. The call may be repeated after any error, because it reads the key first.
   *
   * Errors: those of `get`, `put` and `checkSiblings`.
   */
  set(bucket: string, name: string, request: SetRequest): Promise<SetReceipt> {
    return this.inCurrentGeneration(bucket, () => this.#set(bucket, name, request))
  }

  async #set(bucket: string, name: string, request: SetRequest): Promise<SetReceipt> {
    const { config, cluster, clock } = this.#context
    const key = this.checkKey(bucket, name)
    const given = survivorsOf(request.siblings, modeOf(key), clock.now())
    if (given.length === 0) return { outcome: 'expired', written: 0 }
    checkSiblings(given, config.limits)
    if (typeOf(key) === 'consistent')
      return this.#consistent.set(bucket, key, { ...request, siblings: given })
    const startedMs = clock.monotonic()
    const versions = request.isKnownAbsent
      ? []
      : (await this.#readBeforeWrite(bucket, key, request)).versions
    const nowMs = clock.now()
    const held = liveVersions(versions, nowMs)
    const { ttlSeconds } = cluster.propertiesOf(bucket)
    const isDocument = typeOf(key) === 'crdt'
    const wanted = isDocument
      ? documentToWrite(bucket, given, versions, request, nowMs)
      : siblingsToWrite(given, held, request)
    const [first, ...siblings] = wanted.map((sibling) => ({
      ...sibling,
      expiresAtMs: sibling.expiresAtMs ?? (ttlSeconds ? nowMs + ttlSeconds * 1000 : 0)
    }))
    if (first === undefined) return { outcome: 'kept', written: 0 }
    const { expiresAtMs } = first
    const ttlMs = expiresAtMs === 0 ? 0 : Math.max(1, expiresAtMs - nowMs)
    const isReplacing = request.ifPresent === 'replace'
    const seen = isReplacing || held.length === 0 ? this.#seenByClient(key, versions) : []
    // An earlier attempt may have reached only the coordinator, where the read did not find it.
    const write = {
      ...writeOf(first, ttlMs, null),
      expiresAtMs,
      siblings,
      coversAllHeld: isReplacing && !isDocument
    }
    await this.#coordinate(bucket, key, superseding(write, seen), request, startedMs)
    return { outcome: 'written', written: 1 + siblings.length }
  }

  /**
   * Runs a request, and starts it again if this node learns meanwhile that the bucket has a new generation. What the first
   * attempt has read or written is dropped, so a write is never applied twice. `attempt` must look up the generation itself.
   *
   * Errors: those of `attempt`; `bucket_dropped` if the generation keeps changing.
   */
  async inCurrentGeneration<T>(bucket: string, attempt: () => Promise<T>): Promise<T> {
    const { cluster } = this.#context
    for (let attempts = 0; attempts < generationsPerRequestMax; attempts++) {
      const generation = cluster.generationOf(bucket)
      try {
        const result = await attempt()
        if (compareGenerations(generation, cluster.generationOf(bucket)) === 0) return result
      } catch (thrown) {
        const isCurrent = compareGenerations(generation, cluster.generationOf(bucket)) === 0
        if (isCurrent || AnnealError.from(thrown).code === 'timeout') throw thrown
      }
    }
    throw bucketDropped(bucket)
  }

  readQuorum(bucket: string, { r }: RequestOptions): QuorumSpec {
    const { cluster, config } = this.#context
    return r ?? cluster.propertiesOf(bucket).r ?? config.replication.r
  }

  /** Validates a bucket and a key, and returns their object key. Errors: as `checkName`. */
  checkKey(bucket: string, name: string): ObjectKey {
    return keyOf(this.checkBucket(bucket), this.checkName('key', name))
  }

  /** Validates a bucket's name, and returns the stored bucket of its current generation. Errors: as `checkName`. */
  checkBucket(bucket: string): Buffer {
    const name = this.checkName('bucket', bucket)
    const generation = this.#context.cluster.generationOf(bucket)
    return generation === firstGeneration ? name : storedBucket(bucket, generation)
  }

  /** Validates a name and returns its bytes. Errors: `bad_key` if it is empty, too long, or not well-formed Unicode. */
  checkName(what: 'bucket' | 'key', text: string): Buffer {
    const bytes = Buffer.from(text)
    const { maxKeyBytes } = this.#context.config.limits
    if (bytes.length === 0) throw new AnnealError('bad_key', `the ${what} is empty`)
    if (bytes.length > maxKeyBytes) {
      const message = `the ${what} has ${bytes.length} bytes and may have ${maxKeyBytes}`
      throw new AnnealError('bad_key', message, { maxKeyBytes })
    }
    if (text.isWellFormed()) return bytes
    throw new AnnealError('bad_key', `the ${what} is not well-formed Unicode`)
  }

  #decodeContext(key: ObjectKey, { context }: RequestOptions): ClientContext | null {
    return context === undefined ? null : decodeContext(this.#context.keys, key, context)
  }

  #read(bucket: string, key: ObjectKey, request: RequestOptions, atLeast: ClientContext | null) {
    const { http, replication } = this.#context.config
    const { timeoutMs = http.defaultTimeoutMs, sloppy = replication.sloppy } = request
    const r = this.readQuorum(bucket, request)
    const { memory, caller } = request
    const isDefaultTimeout = request.timeoutMs === undefined
    return this.#reads.read(key, {
      r,
      timeoutMs,
      isDefaultTimeout,
      sloppy,
      atLeast,
      memory,
      caller
    })
  }

  async #write(bucket: string, key: ObjectKey, given: Write, request: WriteRequest) {
    const startedMs = this.#context.clock.monotonic()
    let write = given
    if (request.conditions !== undefined) {
      write = await this.#checkPrecondition(bucket, key, given, request)
    } else if (given.coversAllHeld) {
      const found = await this.#readForDelete(bucket, key, request)
      write = { ...superseding(given, found), coversAllHeld: true }
    }
    return this.#receiptOf(key, await this.#coordinate(bucket, key, write, request, startedMs))
  }

  async #patch(bucket: string, key: ObjectKey, request: PatchRequest): Promise<WriteReceipt> {
    const { clock, cluster } = this.#context
    const { operations, ttlSeconds } = request
    const startedMs = clock.monotonic()
    const seen = this.#decodeContext(key, request)
    const found = await this.#readBeforePatch(bucket, key, request, seen)
    const removes = operations.some(isRemoval)
    // The state that was read is complete, and the context may have had no room for all of it.
    const isUnchanged =
      seen === null
        ? replacesChecked(request.conditions)
        : found.length > 0 && sameHeads(seen, found)
    const observed =
      removes && isUnchanged
        ? encodeDocument(showDocument(found, clock.now()).state)
        : seen && (seen.observed ?? nothingObserved)
    const patch = {
      operations,
      ttlMs: ttlSeconds === undefined ? null : ttlSeconds * 1000,
      defaultTtlMs: (cluster.propertiesOf(bucket).ttlSeconds ?? 0) * 1000,
      observed: (removes && observed) || null
    }
    const content = { ...tombstone, value: operations.includes(deleteKey) ? null : noBytes }
    const heads = removes ? headsOf(found) : null
    const write = {
      ...writeOf(content, 0, heads),
      group: { patches: [patch], refusals: new Map() }
    }
    const terms = { ...request, returnObject: true }
    const result = await this.#coordinate(bucket, key, write, terms, startedMs)
    const { answered, asked, hinted, coordinator, expiresAtMs } = result
    const view = this.#viewOf(key, { versions: result.versions ?? [], answered, asked, hinted })
    return {
      context: view.context ?? '',
      etag: view.etag || etagOf(result),
      expiresAtMs,
      coordinator,
      answered,
      asked,
      hinted,
      view: content.value === null ? null : view
    }
  }

  /**
   * Reads a document for a precondition, or so that a removal covers all acknowledged writes although its coordinator
   * may have missed some. Unless the request names `r`, a removal needs no more replicas than its write.
   */
  async #readBeforePatch(
    bucket: string,
    key: ObjectKey,
    request: PatchRequest,
    seen: ClientContext | null
  ) {
    const { conditions, operations } = request
    if (conditions === undefined && !operations.some(isRemoval)) return []
    const read = (r: QuorumSpec | undefined) => this.#read(bucket, key, { ...request, r }, seen)
    try {
      const found = await read(request.r).catch((thrown: unknown) => {
        const isShort = AnnealError.from(thrown).code === 'quorum_unavailable'
        if (!isShort || request.r !== undefined || conditions !== undefined) throw thrown
        return read(this.#writeQuorum(bucket, request))
      })
      if (conditions !== undefined) checkConditions(request, this.#viewOf(key, found))
      return found.versions
    } catch (thrown) {
      throw AnnealError.from(thrown).code === 'precondition_failed' ? thrown : notStored(thrown)
    }
  }

  async #coordinate(
    bucket: string,
    key: ObjectKey,
    write: Write,
    request: WriteRequest,
    startedMs: number
  ) {
    const { config, clock } = this.#context
    const { timeoutMs = config.http.defaultTimeoutMs + transferMs(bytesOf(write)) } = request
    for (let isRetry = false; ; isRetry = true) {
      const leftMs = Math.ceil(timeoutMs - (clock.monotonic() - startedMs))
      if (leftMs <= 0) throw timedOutBeforeStart(timeoutMs)
      try {
        return await this.#writes.write({
          key,
          change: write,
          w: this.#writeQuorum(bucket, request),
          localRegion: undefined,
          timeoutMs: leftMs,
          wantedMs: await (request.stillWanted?.() ?? startedMs),
          stillWanted: request.stillWanted,
          notAfterMs: null,
          memory: request.memory,
          sloppy: request.sloppy ?? config.replication.sloppy,
          returnObject: request.returnObject === true
        })
      } catch (thrown) {
        // Most clients are still waiting after a process pause, so check again and retry once.
        const hasTime = clock.monotonic() - startedMs < timeoutMs
        if (isRetry || !hasTime || !isStartedTooLate(thrown)) throw thrown
      }
    }
  }

  #readBeforeWrite(bucket: string, key: ObjectKey, request: RequestOptions) {
    return this.#read(bucket, key, request, null).catch((thrown: unknown) => {
      throw notStored(thrown)
    })
  }

  /** Returns the write to apply, or throws if the precondition fails. */
  async #checkPrecondition(bucket: string, key: ObjectKey, write: Write, request: WriteRequest) {
    const found = await this.#readBeforeWrite(bucket, key, request)
    checkConditions(request, this.#viewOf(key, found))
    const replaces = replacesChecked(request.conditions)
    if (request.context !== undefined || (write.value !== null && !replaces)) return write
    // A delete that names a version must not remove versions that the check did not see.
    const coversAllHeld = write.coversAllHeld && !replaces
    return { ...superseding(write, this.#seenByClient(key, found.versions)), coversAllHeld }
  }

  /**
   * Finds the versions for a delete without a context, since a coordinator that was down may not hold them. A tombstone
   * removes only the versions that it names, so the delete fails if this read does.
   */
  async #readForDelete(bucket: string, key: ObjectKey, request: WriteRequest): Promise<Versions> {
    const r = this.#deleteReadQuorum(bucket, request)
    const found = await this.#readBeforeWrite(bucket, key, { ...request, r })
    const { versions, isSloppy, answered, hinted, asked } = found
    if (versions.length > 0 || !isSloppy || modeOf(key) === 'lww') return versions
    const message =
      'the reachable nodes do not know this key, but the replicas that are down may: nothing was deleted; retry when they are back'
    const details = { answered: answered - hinted, asked, stored: false }
    throw new AnnealError('quorum_unavailable', message, details)
  }

  /** A read of one replica may be answered by the coordinator alone. The write needs `w` replicas anyway. */
  #deleteReadQuorum(bucket: string, request: RequestOptions): QuorumSpec {
    const r = this.readQuorum(bucket, request)
    if (r !== 1 && r !== 'one') return r
    const w = this.#writeQuorum(bucket, request)
    const replicas = replicaCount(this.#context.cluster.ring.replication)
    // The write reports a `w` that is out of range.
    return typeof w === 'number' && (w < 1 || w > replicas) ? r : w
  }

  #writeQuorum(bucket: string, { w }: RequestOptions): QuorumSpec {
    const { cluster, config } = this.#context
    return w ?? cluster.propertiesOf(bucket).w ?? config.replication.w
  }

  #receiptOf(key: ObjectKey, result: WriteResult): WriteReceipt {
    const { answered, asked, hinted, coordinator, versions, expiresAtMs } = result
    const { context, headsOnly, contextTimeMs: timeMs } = result
    const token = this.#encodeContext(key, { context, headsOnly, timeMs })
    const view = versions && this.#viewOf(key, { versions, answered, asked, hinted })
    const etag = etagOf(result)
    return { context: token, etag, expiresAtMs, coordinator, answered, asked, hinted, view }
  }

  #viewOf(
    key: ObjectKey,
    { versions, answered, asked, hinted }: Omit<ReadResult, 'isSloppy'>,
    asState = false
  ): KeyView {
    if (typeOf(key) === 'crdt' && versions.length > 0) {
      const { state, siblings, context, etag } = this.#documentOf(key, versions, asState)
      return { state, siblings, context, etag, answered, asked, hinted }
    }
    const { clock, contextEntriesMax } = this.#context
    const nowMs = clock.now()
    const siblings = liveVersions(versions, nowMs).map(asShownAt(nowMs))
    const state = siblings.length > 0 ? 'found' : versions.length > 0 ? 'deleted' : 'none'
    const seen = siblings.length === versions.length ? versions : this.#seenByClient(key, versions)
    const { context: vector, headsOnly } = contextOfShown(seen, contextEntriesMax)
    const shown = { context: vector, headsOnly, timeMs: latestTimeOf(versions) }
    const context = state === 'none' ? null : this.#encodeContext(key, shown)
    return { state, siblings, context, etag: etagOfAll(siblings), answered, asked, hinted }
  }

  /** Shows the versions of a document as one value. */
  #documentOf(key: ObjectKey, versions: Versions, asState: boolean): ShownKey {
    const { clock, keys } = this.#context
    const atMs = clock.now()
    const id = `${asState} ${versions.map((one) => etagOf(one) + isLive(one, atMs))} ${key.id}`
    if (this.#lastShown?.id === id) return this.#lastShown.shown
    const { version, state } = showDocument(versions, atMs)
    const siblings = (version === null ? [] : [version]).map(asShownAt(atMs)).map((one) => {
      if (!asState) return one
      const value = encodeDocument(state)
      return { ...one, value, size: value.length, contentType: stateContentType }
    })
    const context = encodeContext(keys, key, {
      ...headsOf(versions),
      observed: observationOf(state)
    })
    const shown = {
      state: version ? 'found' : 'deleted',
      siblings,
      context,
      etag: etagOfAll(siblings)
    } as const
    this.#lastShown = { id, shown }
    return shown
  }

  /**
   * Encodes the context for a client. In an `lww` bucket, a shortened context stands for its heads alone: a head may
   * lose to a concurrent write and leave no trace, so a coordinator that insisted on knowing it would refuse correct
   * clients.
   */
  #encodeContext(key: ObjectKey, seen: ClientContext): string {
    const { keys } = this.#context
    const dropsHistory = seen.headsOnly && modeOf(key) === 'lww'
    return encodeContext(keys, key, dropsHistory ? { ...seen, headsOnly: false } : seen)
  }

  /**
   * Returns the versions that the client's next write may supersede. A value that has expired only
   * by this node's clock is excluded: the client never saw it, and the clock may be wrong.
   */
  #seenByClient(key: ObjectKey, versions: Versions): Versions {
    const nowMs = this.#context.clock.now()
    const hasExpired = (version: Version) => !version.tombstone && !isLive(version, nowMs)
    if (!versions.some(hasExpired)) return versions
    const expiryMs = this.#context.expiryMsOf(key)
    return versions.filter((version) => !hasExpired(version) || !isLive(version, expiryMs))
  }
}

/** Checks the conditions of a write against a read. Errors: `precondition_failed`. */
function checkConditions({ conditions = {}, onConditionRead }: WriteRequest, view: KeyView): void {
  onConditionRead?.(view)
  const modifiedMs = latestTimeOf(view.siblings)
  const unmet = unmetCondition(
    conditions,
    view.state === 'found' ? { etag: view.etag, modifiedMs } : null
  )
  if (unmet !== null) throw expectedError('precondition_failed', unmet)
}

function asShownAt(nowMs: number): (version: Version) => Version {
  return (version) => {
    const timeMs = lastModifiedMs(version.timeMs, nowMs)
    return timeMs === version.timeMs ? version : { ...version, timeMs }
  }
}

function etagOfAll(siblings: Versions): string {
  const [first] = siblings
  if (first === undefined) return ''
  if (siblings.length === 1) return etagOf(first)
  return toHex(hash64(...siblings.map((version) => version.contentHash)))
}

type Content = Pick<Write, 'value' | 'contentType' | 'meta'>

const tombstone: Content = { value: null, contentType: '', meta: [] }

function writeOf({ value, contentType, meta }: Content, ttlMs: number, seen: ClientContext | null) {
  return {
    value,
    contentType,
    meta,
    ttlMs,
    context: seen?.context ?? emptyVector,
    headsOnly: seen?.headsOnly ?? false,
    contextTimeMs: seen?.timeMs ?? 0,
    coversAllHeld: value === null && seen === null
  }
}

/** Gives the write the full causal context of `versions`, which may be too large for a header. */
function superseding(write: Write, versions: Versions): Write {
  if (versions.length === 0) return write
  return { ...write, context: contextOf(versions), contextTimeMs: latestTimeOf(versions) }
}

/** What a context from another generation of the bucket has seen. */
const nothingObserved = observationOf(emptyDocument())

/** A context that names only these versions. */
function headsOf(versions: Versions): ClientContext {
  const dots = versions.slice(0, contextEntriesMax).map(({ dot }) => dot)
  const context = new Map(
    dots.map(({ actor, counter }) => [makeActor(incarnationOf(actor), counter), counter])
  )
  return { context, headsOnly: true, timeMs: latestTimeOf(versions) }
}

function sameHeads({ context }: ClientContext, versions: Versions): boolean {
  return versions.every(({ dot }) => covers(context, dot))
}

function notADocument(bucket: string): AnnealError {
  const message = `bucket ${JSON.stringify(bucket)} has the type crdt, so its keys are documents and take no plain value: change them with PATCH`
  return new AnnealError('wrong_type', message)
}

/** The sibling that a `set` writes to a document. Two documents cannot be siblings, so `add` keeps a present one. */
function documentToWrite(
  bucket: string,
  given: readonly GivenSibling[],
  held: Versions,
  { ifPresent }: SetRequest,
  nowMs: number
): GivenSibling[] {
  if (given.some(({ contentType }) => contentType !== stateContentType)) throw notADocument(bucket)
  if (ifPresent !== 'replace' && liveVersions(held, nowMs).length > 0) return []
  const states = given.map(({ value }) => value)
  const value = copyDocument(states, held, nowMs, nextTimestamp(nowMs, latestTimeOf(held)))
  return [{ value, contentType: stateContentType, meta: [], expiresAtMs: given[0]?.expiresAtMs }]
}
