import { ownBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { keyBytes, keyText } from '../../core/key-text.ts'
import { clockSkewMsMax, keyBytesCeiling } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { pause } from '../../core/waiting.ts'
import { isDecidingQuorum } from '../../ring/table-quorums.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import {
  type BucketType,
  bucketDropped,
  compareGenerations,
  type Generation,
  modeOf,
  storedBucket,
  typeOf
} from '../../storage/rows/stored-bucket.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { type BucketRecord, generationIn } from '../cluster/buckets/bucket-record.ts'
import { idExpired, notApplied, timeOfId } from '../paxos/command.ts'
import { spread } from '../peers/spread-records.ts'
import { transferMs } from '../process/request-memory.ts'
import { ownRequest, type RequestRecord } from '../process/request-record.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { badContext, LaterGenerationError } from '../quorum/signed-context.ts'
import { type SetReply, survivorsOf } from '../quorum/write/set-siblings.ts'
import { checkPut, checkSiblings } from '../quorum/write/value-limits.ts'
import { notStored } from '../quorum/write/write-errors.ts'
import type { BucketTransitions } from './bucket-transitions.ts'
import { whyNotKept } from './conditions.ts'
import type { ConsistentKeys } from './consistent-keys.ts'
import type {
  IncrementReply,
  IncrementRequest,
  KeyService,
  KeyView,
  PatchRequest,
  PutRequest,
  RequestOptions,
  SetRequest,
  StableReadOptions,
  StableView,
  Started,
  TouchRequest,
  WriteReply,
  WriteRequest
} from './data-request.ts'
import { withDatabaseQuorums } from './database-quorums.ts'
import type { DocumentKeys } from './document-keys.ts'
import type { PlainKeys } from './plain-keys.ts'
import { type Quotas, quotaExceeded } from './quotas.ts'
import type { Tenants } from './tenants.ts'

/** The requests that only one type of bucket serves, as an error names them. */
const specialties = { crdt: 'documents', consistent: 'increment, touch and atomic writes' }
/** How often a request starts again because a new generation of its bucket has overtaken it. */
const generationsPerRequestMax = 4
const refusals = ['precondition_failed', 'wrong_type', 'idempotency_unsupported', 'bad_context']

/** The service for each type of bucket. */
interface KeyServices extends Record<BucketType, KeyService> {
  readonly lww: PlainKeys
  readonly crdt: DocumentKeys
  readonly consistent: ConsistentKeys
}

/** The entry point of the requests on one key. It checks names and limits, and passes each request to the service for its bucket's type. */
export class DataService {
  readonly #context: CoordinatorContext
  readonly #transitions: BucketTransitions
  readonly #quotas: Quotas
  readonly #tenants: Tenants
  readonly #services: KeyServices
  /** The stored bucket of each record. Every change of a bucket replaces its record. */
  readonly #storedBuckets = new WeakMap<BucketRecord, Buffer>()

  constructor(
    context: CoordinatorContext,
    services: KeyServices,
    transitions: BucketTransitions,
    quotas: Quotas,
    tenants: Tenants
  ) {
    this.#context = context
    this.#services = services
    this.#transitions = transitions
    this.#quotas = quotas
    this.#tenants = tenants
  }

  /** Returns the type of a bucket, as far as this node knows it. */
  typeOf(bucket: string): BucketType {
    return this.#context.cluster.generationOf(bucket).type
  }

  /** Reads a key. Errors: `bad_key`, `bad_context`, and the errors of `ReadCoordinator.read` or `CommandRouter.run`. */
  get(bucket: string, name: string, options: RequestOptions): Promise<KeyView> {
    const request = this.timed(options)
    return this.acrossGenerations(bucket, 'read', request, () => {
      const key = this.checkKey(bucket, name)
      return this.#serviceOf(key).get(
        bucket,
        key,
        withDatabaseQuorums(this.#context, bucket, request)
      )
    })
  }

  /** Shows the versions that a listing has brought, as `get` would after reading them. */
  show(key: ObjectKey, versions: Versions, request: RequestOptions): KeyView | Promise<KeyView> {
    const { crdt, lww, consistent } = this.#services
    if (typeOf(key) === 'consistent') return consistent.describe(key, versions)
    return (typeOf(key) === 'crdt' ? crdt : lww).show(key, versions, request)
  }

  /** See `KeyService.describe`. */
  describe(key: ObjectKey, headers: Versions): KeyView {
    return this.#serviceOf(key).describe(key, headers)
  }

  /** Reads a key for a watch. Errors: those of `ReadCoordinator.readStable` or `CommandRouter.run`. */
  getStable(key: ObjectKey, options: StableReadOptions): Promise<StableView> {
    return this.#serviceOf(key).getStable(key, this.timed(options))
  }

  /**
   * Writes a value. Errors: `bad_key`, `bad_context`, `bad_body`, `value_too_large`, `precondition_failed`, `wrong_type`,
   * `quota_exceeded`, and the errors of `WriteCoordinator.write` or `CommandRouter.run`.
   */
  put(bucket: string, name: string, options: PutRequest): Promise<WriteReply> {
    const request = this.timed(options, options.value.length)
    return this.#write('any', bucket, name, request, (key) => {
      checkPut(request, this.#context.config.limits)
      const checked = withDatabaseQuorums(this.#context, bucket, this.#unlessFull(bucket, request))
      return this.#serviceOf(key).put(bucket, key, checked)
    })
  }

  /**
   * Deletes a key. Without a context, it deletes the versions that a read finds or the coordinator holds. Errors: as
   * `put` and `get`.
   */
  delete(bucket: string, name: string, options: WriteRequest): Promise<WriteReply> {
    const request = this.timed(options)
    // A full bucket takes a delete, which must be measured soon, because it may make room.
    this.#quotas.noteWrite(bucket)
    return this.#write('any', bucket, name, request, (key) =>
      this.#serviceOf(key).delete(bucket, key, withDatabaseQuorums(this.#context, bucket, request))
    )
  }

  /**
   * Applies operations to a document, all or none. The reply has the document. After `timeout`, or any error of a
   * quorum without `stored: false`, the patch may have been applied.
   *
   * Errors: `wrong_type`, `bad_body`, and those of `put`.
   */
  patch(bucket: string, name: string, options: PatchRequest): Promise<WriteReply> {
    const request = this.timed(options)
    return this.#write('crdt', bucket, name, request, (key) =>
      this.#services.crdt.patch(bucket, key, this.#unlessFull(bucket, request))
    )
  }

  /** Adds to the number in a consistent key. Errors: `wrong_type`, `bad_parameter` for an overflow, and those of `put`. */
  increment(bucket: string, name: string, options: IncrementRequest): Promise<IncrementReply> {
    const request = this.timed(options)
    return this.#write('consistent', bucket, name, request, (key) =>
      this.#services.consistent.increment(bucket, key, this.#unlessFull(bucket, request))
    )
  }

  /** Sets the expiry of a consistent key, which gives it a new revision. Errors: `not_found`, `wrong_type`, and those of `put`. */
  touch(bucket: string, name: string, options: TouchRequest): Promise<WriteReply> {
    const request = this.timed(options)
    return this.#write('consistent', bucket, name, request, (key) =>
      this.#services.consistent.touch(bucket, key, this.#unlessFull(bucket, request))
    )
  }

  /**
   * Runs a write of several consistent keys in the current generation of their bucket. A full bucket refuses it if it `addsValues`.
   * Errors: those of `run` and `increment`.
   */
  writeKeys<T>(
    bucket: string,
    names: readonly string[],
    request: Started<WriteRequest>,
    addsValues: boolean,
    run: (keys: ObjectKey[], request: Started<WriteRequest>) => Promise<T>
  ): Promise<T> {
    return this.#write('consistent', bucket, names[0] ?? '', request, () => {
      const keys = names.map((name) => this.checkKey(bucket, name))
      if (!addsValues) this.#quotas.noteWrite(bucket)
      return run(keys, addsValues ? this.#unlessFull(bucket, request) : request)
    })
  }

  /**
   * Gives a key these siblings as new versions, in one write: a replica stores all of them or none. A deleted or
   * expired key counts as absent. The call may be repeated after any error without creating siblings.
   *
   * Errors: those of `get`, `put` and `checkSiblings`; `precondition_failed` if the bucket does not have the given type.
   */
  set(
    bucket: string,
    name: string,
    options: SetRequest
  ): Promise<SetReply & { generation: number }> {
    const request = this.timed(
      options,
      sumOf(options.siblings, ({ value }) => value.length)
    )
    return this.acrossGenerations(bucket, 'write', request, async () => {
      const { cluster, config, clock } = this.#context
      const { number: generation, type } = cluster.generationOf(bucket)
      if (request.type !== undefined && request.type !== type) {
        const message = `bucket ${JSON.stringify(bucket)} has the type ${type} and not ${request.type}: it may have been dropped`
        throw new AnnealError('precondition_failed', message)
      }
      const key = this.checkKey(bucket, name)
      await this.#refuseOtherType(bucket, key, request)
      await this.#checkNotNew(bucket, request)
      const siblings = survivorsOf(request.siblings, modeOf(key), clock.now())
      if (siblings.length === 0) return { outcome: 'expired', written: 0, generation }
      checkSiblings(siblings, config.limits)
      const checked = request.ignoresQuota ? request : this.#unlessFull(bucket, request)
      return {
        ...(await this.#serviceOf(key).set(
          bucket,
          key,
          withDatabaseQuorums(this.#context, bucket, { ...checked, siblings })
        )),
        generation
      }
    })
  }

  /** Runs a listing, and repeats it if a new generation of the bucket has overtaken it. Errors: as `acrossGenerations`. */
  listInCurrentGeneration<T>(bucket: string, attempt: () => Promise<T>): Promise<T> {
    return this.acrossGenerations(bucket, 'read', this.timed({}), attempt)
  }

  /** Gives a request of this node's own its deadline. The request of a client has one, and is returned as it is. */
  timed<Request extends RequestOptions>(request: Request, valueBytes = 0): Started<Request> {
    if (hasDeadline(request)) return request
    const { clock, config } = this.#context
    const { timeoutMs } = request
    const defaultMs = config.http.defaultTimeoutMs + transferMs(valueBytes)
    const origin = timeoutMs === undefined ? 'default' : 'chosen'
    return { ...request, ...ownRequest(clock, timeoutMs ?? defaultMs, origin) }
  }

  /** Validates a bucket and a key, and returns their object key. Errors: as `checkName`. */
  checkKey(bucket: string, name: string): ObjectKey {
    const { type } = this.#context.cluster.generationOf(bucket)
    return keyOf(this.checkBucket(bucket), this.checkKeyName(name, type))
  }

  /** Validates the name of a key for a type of bucket, and returns its bytes. Errors: as `checkName`. */
  checkKeyName(name: string, type: BucketType): Buffer {
    // Only a consistent bucket can have keys that are not UTF-8. A name that is far too long is not worth decoding.
    if (type !== 'consistent' || name.length > keyBytesCeiling) return this.checkName('key', name)
    return this.#checkBytes('key', name, keyBytes(name))
  }

  /** Validates a bucket's name, and returns the stored bucket of its current generation. Errors: as `checkName`. */
  checkBucket(bucket: string): Buffer {
    const record = this.#context.cluster.buckets.get(bucket)
    // A bucket without a record is in its first generation, whose stored bucket is the name.
    if (record === undefined) return this.checkName('bucket', bucket)
    return this.#storedBuckets.getOrInsertComputed(record, () => {
      this.checkName('bucket', bucket)
      return ownBytes(storedBucket(bucket, generationIn(record)))
    })
  }

  /** Validates a name and returns its bytes. Errors: `bad_key` if it is empty, too long, or not well-formed Unicode. */
  checkName(what: 'bucket' | 'key', text: string): Buffer {
    return this.#checkBytes(what, text, Buffer.from(text))
  }

  #checkBytes(what: 'bucket' | 'key', text: string, bytes: Buffer): Buffer {
    const { maxKeyBytes } = this.#context.config.limits
    if (bytes.length === 0) throw new AnnealError('bad_key', `the ${what} is empty`)
    if (bytes.length > maxKeyBytes) {
      const message = `the ${what} has ${bytes.length} bytes, and the limit is ${maxKeyBytes}`
      throw new AnnealError('bad_key', message, { maxKeyBytes })
    }
    if (text.isWellFormed() || keyText(bytes) === text) return bytes
    throw new AnnealError('bad_key', `the ${what} is not well-formed Unicode`)
  }

  /**
   * Waits at the bucket's fence, runs `attempt`, and repeats it if a new generation of the bucket has overtaken it. A write starts
   * again only if it has certainly had no effect. Otherwise a client could read its value before a drop, and again afterwards.
   * `attempt` must look up the generation itself.
   *
   * Errors: those of `attempt` and `BucketTransitions.passFence`; `bucket_dropped` if the generation keeps changing.
   */
  async acrossGenerations<T>(
    bucket: string,
    access: 'read' | 'write',
    { deadline }: RequestRecord,
    attempt: () => Promise<T>
  ): Promise<T> {
    const { cluster } = this.#context
    const isRead = access === 'read'
    for (let attempts = 0; attempts < generationsPerRequestMax; attempts++) {
      const fence = this.#transitions.passFence(
        bucket,
        isRead ? 'reads' : 'newWrites',
        deadline.leftMs
      )
      try {
        if (fence !== null) await fence
      } catch (thrown) {
        throw this.#withoutEffect(bucket, thrown)
      }
      const generation = cluster.generationOf(bucket)
      try {
        const result = await attempt()
        if (!isRead || this.#isCurrent(bucket, generation)) return result
      } catch (thrown) {
        const error = AnnealError.from(thrown)
        if (error instanceof LaterGenerationError) {
          // The client's context names a generation that this node does not know, so the node asks its peers for it.
          const { isEnough } = await spread(this.#context, [], {
            until: isDecidingQuorum,
            timeoutMs: deadline.leftMs
          })
          if (isEnough && this.#isCurrent(bucket, generation))
            throw badContext('a restore has rolled back its generation of the bucket')
        }
        const isOvertaken = error.code === 'bucket_dropped' || !this.#isCurrent(bucket, generation)
        const mayRepeat = isRead || hadNoEffect(error)
        if (!isOvertaken || !mayRepeat || error.code === 'timeout') throw thrown
      }
    }
    throw this.#withoutEffect(bucket, bucketDropped(bucket))
  }

  #isCurrent(bucket: string, generation: Generation): boolean {
    return compareGenerations(generation, this.#context.cluster.generationOf(bucket)) === 0
  }

  /** Consistent buckets and the others mark a request without an effect by different details. */
  #withoutEffect(bucket: string, thrown: unknown): unknown {
    return this.typeOf(bucket) === 'consistent' ? notApplied(thrown) : notStored(thrown)
  }

  #serviceOf(key: ObjectKey): KeyService {
    return this.#services[typeOf(key)]
  }

  /**
   * Refuses a write to a full bucket. A repeat is returned with its refusal instead, because its first attempt may be the
   * write that has filled the bucket. Errors: `quota_exceeded`.
   */
  #unlessFull<Request extends WriteRequest>(bucket: string, request: Request): Request {
    const quota = this.#quotas.noteWrite(bucket)
    if (quota === null) return request
    const refusal = quotaExceeded(`bucket ${JSON.stringify(bucket)}`, quota)
    if (request.idempotencyKey?.isFirstAttempt !== false) throw refusal
    return { ...request, refusal }
  }

  /** Errors: those of `Tenants.checkNotNew`. */
  #checkNotNew(bucket: string, { grant, deadline }: Started<RequestOptions>): Promise<void> | null {
    return grant === undefined ? null : this.#tenants.checkNotNew(grant, bucket, deadline.leftMs)
  }

  /**
   * Runs a write in the current generation of its bucket. Errors: `wrong_type` if the write needs another type of bucket;
   * `idempotency_unsupported` and `idempotency_key_expired` if its `Idempotency-Key` cannot be honoured; those of
   * `Tenants.checkNotNew`.
   */
  #write<T>(
    neededType: keyof typeof specialties | 'any',
    bucket: string,
    name: string,
    request: Started<WriteRequest>,
    run: (key: ObjectKey) => Promise<T>
  ): Promise<T> {
    return this.acrossGenerations(bucket, 'write', request, () => {
      const key = this.checkKey(bucket, name)
      const type = typeOf(key)
      const refusal = this.#refuseOtherType(bucket, key, request)
      if (refusal !== null) return refusal
      const notKept = request.conditions && whyNotKept(type, request.conditions)
      if (notKept) return this.#refuseType('wrong_type', bucket, key, request, notKept)
      if (request.context !== undefined && type === 'consistent') {
        const reason =
          'so its keys have no Causal-Context, and nothing was written: give the ETag of the key in If-Match instead'
        return this.#refuseType('bad_context', bucket, key, request, reason)
      }
      if (neededType !== 'any' && neededType !== type) {
        const reason = `and only a ${neededType} bucket has ${specialties[neededType]}: use a bucket of that type, or give a bucket without keys {"type":"${neededType}"}`
        return this.#refuseType('wrong_type', bucket, key, request, reason)
      }
      const { idempotencyKey } = request
      if (idempotencyKey?.isFirstAttempt === false && type !== 'consistent') {
        const reason =
          'and only a consistent bucket can honour an Idempotency-Key, so nothing was written: leave the key out, or use a bucket of that type'
        return this.#refuseType('idempotency_unsupported', bucket, key, request, reason)
      }
      const horizonMs = this.#context.cluster.buckets.get(bucket)?.horizonMs ?? 0
      if (idempotencyKey !== undefined && timeOfId(idempotencyKey.id) <= horizonMs)
        return this.#refuseOldKey(bucket, horizonMs)
      return this.#checkNotNew(bucket, request)?.then(() => run(key)) ?? run(key)
    })
  }

  /**
   * Rule 6 of receipts: another attempt may have been applied in an earlier generation. Right after a drop, the horizon lies in the
   * future, so the refusal waits until a proposer accepts the time that it suggests. Errors: `idempotency_key_expired`.
   */
  async #refuseOldKey(bucket: string, horizonMs: number): Promise<never> {
    const { clock, timers } = this.#context
    const earlyMs = horizonMs - clockSkewMsMax / 2 - clock.now()
    if (earlyMs > 0) await pause(timers, Math.min(earlyMs, 2 * clockSkewMsMax))
    const why = `is from before bucket ${JSON.stringify(bucket)} was dropped or got its type, or from the half second after that`
    throw idExpired(why, Math.max(Math.floor(clock.now()), horizonMs + 1))
  }

  /** Refuses a write that is meant for another type of bucket. Returns null for any other. */
  #refuseOtherType(
    bucket: string,
    key: ObjectKey,
    request: Started<WriteRequest>
  ): Promise<never> | null {
    if (request.bucketType === undefined || request.bucketType === typeOf(key)) return null
    const reason = `and the write is meant for the type ${request.bucketType}: the bucket may have been dropped, so give it its type again`
    return this.#refuseType('wrong_type', bucket, key, request, reason)
  }

  /**
   * Refuses a write that does not fit the type of its bucket. It reads the key first, because this node may not have heard of the bucket's new type. A
   * replica that knows the new generation refuses the read and tells this node, and the request then starts again. Without a quorum, the type is uncertain.
   */
  async #refuseType(
    code: 'wrong_type' | 'idempotency_unsupported' | 'bad_context',
    bucket: string,
    key: ObjectKey,
    request: Started<WriteRequest>,
    reason: string
  ): Promise<never> {
    await this.#serviceOf(key)
      .get(bucket, key, { ...request, context: undefined })
      .catch((thrown) => {
        if (AnnealError.from(thrown).code === 'quorum_unavailable') throw notStored(thrown)
      })
    const bucketType = typeOf(key)
    const message = `bucket ${JSON.stringify(bucket)} has the type ${bucketType}, ${reason}`
    throw new AnnealError(code, message, { bucketType })
  }
}

function hasDeadline<Request extends RequestOptions>(
  request: Request
): request is Started<Request> {
  return request.deadline !== undefined
}

/** Whether the error of a write proves that the write has had no effect. */
function hadNoEffect({ code, details }: AnnealError): boolean {
  return refusals.includes(code) || details['stored'] === false || details['applied'] === false
}
