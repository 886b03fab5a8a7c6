/** Atomic writes and transactions on several keys of one consistent bucket. */

import type { Backoff, Limits } from './backoff.ts'
import type { Call } from './call.ts'
import { AnnealClientError, hasCode } from './client-error.ts'
import { type EditOptions, editOf } from './edit.ts'
import {
  call,
  callLimits,
  checkArgument,
  checkKeys,
  checkNoMore,
  checkOptions,
  kinds,
  segment,
  withQuery
} from './requests.ts'
import type { BatchResultJson } from './results.ts'
import { outageMsMax, repeatUntil, retryForMsDefault } from './retry.ts'
import type { CallOptions, Sibling } from './types.ts'
import type { ValueCodec } from './value-codec.ts'
import { bytesOf, siblingOf, toBase64 } from './values.ts'

/** The state that a key must have. An entry from `get` is a check. With `etag: null`, the key must have no value. */
export interface Check {
  readonly key: string
  readonly etag: string | null
}

/** If `ok` is false, the check of `key` has failed, and nothing was written. */
export type CommitResult = { readonly ok: true } | { readonly ok: false; readonly key: string }

export interface CommitOptions extends Pick<CallOptions, 'signal'> {
  /** No further attempt starts after this time. Default: two minutes. An outage ends the call after ten seconds, unless the outcome of a commit is unknown. */
  readonly retryForMs?: number | undefined
}

/** A key with the value that a transaction sees. */
export interface TransactionEntry<T> {
  readonly key: string
  readonly value: T
}

/** What an atomic write uses of its handle. */
export interface AtomicBucket<T> {
  readonly name: string
  readonly ttlSeconds: number | undefined
  readonly codec: ValueCodec<T>
  read(key: string, signal: AbortSignal | undefined): Promise<Sibling | null>
  write(request: Call): Promise<unknown>
  /** Sends a call that writes nothing, and returns a field of its answer. Returns null if the bucket has no type and no keys yet. */
  ask(request: Call, field: string): Promise<unknown>
  readonly backoff: Backoff
}

/** The last write of each key. Null is a delete. A schema may be asynchronous, so the JSON of a put is a promise. */
type Writes = Map<string, (EditOptions & { readonly json: Promise<string> }) | null>

/** The values that some keys had at one instant. Null means that a key had none. */
type Snapshot = ReadonlyMap<string, Sibling | null>

const keysMax = 16
/** The time for a snapshot that a node cannot take itself. It is the default time limit of a call. */
const snapshotMsDefault = 10_000

/** Collects checks and writes on up to 16 keys, which `commit` applies all or not at all. The last write of a key wins. */
export class AtomicWrite<T> {
  readonly #bucket: AtomicBucket<T>
  readonly #checks: Check[] = []
  readonly #writes: Writes = new Map()

  constructor(bucket: AtomicBucket<T>) {
    this.#bucket = bucket
  }

  /** Requires that these entries are unchanged. */
  check(...entries: readonly Check[]): this
  /** Requires that a key is as `get` has found it. If that has found nothing, the key must still have no value. */
  check(key: string, found: Check | null): this
  check(...given: readonly (Check | string | null)[]): this {
    const [key, found] = given
    const isPair = typeof key === 'string' && given.length === 2 && typeof found === 'object'
    const isOfKey = isPair && (found === null || found.key === key)
    for (const entry of isOfKey ? [found ?? { key, etag: null }] : given) {
      if (typeof entry !== 'object' || (entry?.etag !== null && typeof entry?.etag !== 'string'))
        throw AnnealClientError.misused(
          'check takes entries from get, or { key, etag: null }. If get may have found nothing, name its key: check(key, await bucket.get(key))'
        )
      checkKeys([entry.key])
      this.#checks.push({ key: entry.key, etag: entry.etag })
    }
    return this
  }

  /** Stores a value. A key whose ETag is checked keeps what the options do not name. */
  put(key: string, value: T, options: EditOptions = {}): this {
    this.#writes.set(key, putOf(this.#bucket, key, value, options))
    return this
  }

  delete(key: string, ...none: never[]): this {
    checkOnlyKey('delete', key, none)
    this.#writes.set(key, null)
    return this
  }

  /** Applies the writes if all checks hold. It retries conflicts and transient errors, and takes effect at most once. */
  async commit(options: CommitOptions = {}): Promise<CommitResult> {
    const limits = limitsOf(options)
    const etags = new Map(this.#checks.map(({ key, etag }) => [key, etag]))
    // A key cannot have two ETags, so one of its checks fails.
    const contradicted = this.#checks.find(({ key, etag }) => etags.get(key) !== etag)
    if (contradicted !== undefined) return { ok: false, key: contradicted.key }
    const checks = [...etags].map(([key, etag]) => ({ key, etag }))
    const writes = new Map(this.#writes)
    // A check has only the ETag. If this read finds another value, the check fails.
    const edited = checks.filter(({ key, etag }) => etag !== null && writes.get(key))
    const read = (key: string) =>
      retrying(limits.deadlineMs, () => this.#bucket.read(key, limits.signal))
    const found = await settled(edited.map(({ key }) => [key, read(key)]))
    for (let losses = 1; ; losses++) {
      const startMs = performance.now()
      const refusal = await attempt(this.#bucket, checks, writes, found, limits)
      if (refusal === null) return { ok: true }
      if (refusal.code !== 'conflict') return { ok: false, key: String(refusal.problem['key']) }
      await this.#bucket.backoff.pause(
        refusal,
        { startMs, losses, isWriter: writes.size > 0 },
        limits
      )
    }
  }
}

/** One run of a transaction's function. It sees its own writes, and reads each key from the cluster only once. */
export class Transaction<T> {
  readonly #bucket: AtomicBucket<T>
  readonly #limits: Limits
  readonly #snapshot: Snapshot
  readonly #reads = new Map<string, Promise<Sibling | null>>()
  readonly #writes: Writes = new Map()
  #hasEnded = false

  private constructor(bucket: AtomicBucket<T>, limits: Limits, snapshot: Snapshot) {
    this.#snapshot = snapshot
    this.#bucket = bucket
    this.#limits = limits
  }

  /** Implements `ConsistentBucket.transaction`. */
  static async run<T, Result>(
    bucket: AtomicBucket<T>,
    action: (tx: Transaction<T>) => Result | Promise<Result>,
    options: CommitOptions
  ): Promise<Result> {
    checkArgument('the action', action, kinds.function)
    const limits = limitsOf(options)
    let snapshot: Snapshot = new Map()
    for (let losses = 1; ; losses++) {
      const startMs = performance.now()
      const tx: Transaction<T> = new Transaction(bucket, limits, snapshot)
      const outcome = (async () => action(tx))()
      // The reads of a function that has thrown are checked too, because a mix of old and new values may have made it throw.
      await outcome
        .catch(() => tx.#writes.clear())
        .finally(() => {
          tx.#hasEnded = true
        })
      const refusal = await tx.#commit()
      if (refusal === null) return outcome
      const isWriter = tx.#writes.size > 0
      await bucket.backoff.pause(refusal, { startMs, losses, isWriter }, limits)
      snapshot = (isWriter ? null : await tx.#nextSnapshot()) ?? new Map()
    }
  }

  /** Implements `ConsistentBucket.getMany`. */
  static async readInGroups<T>(
    bucket: AtomicBucket<T>,
    keys: readonly string[],
    options: CallOptions
  ): Promise<(readonly [string, Sibling | null])[]> {
    const { timeoutMs = snapshotMsDefault, signal } = options
    const endMs = performance.now() + timeoutMs
    const readGroup = async (group: readonly string[]) => {
      const readAll = (tx: Transaction<T>) =>
        Promise.all(group.map(async (key) => [key, await tx.#read(key)] as const))
      const snapshot = await snapshotOf(bucket, group, options)
      // A transaction tries again for the rest of the time.
      const rest = { retryForMs: Math.max(0, endMs - performance.now()), signal }
      return [...(snapshot ?? (await Transaction.run(bucket, readAll, rest)))]
    }
    const asked = [...keys]
    const groups = await Promise.all(groupsOf([...new Set(asked)]).map(readGroup))
    const found = new Map(groups.flat())
    return asked.map((key) => [key, found.get(key) ?? null])
  }

  /** Reads a key. Resolves with null if it has no value. `Value` names the type of this key, and is not checked. */
  async get<Value extends T = T>(
    key: string,
    ...none: never[]
  ): Promise<TransactionEntry<NoInfer<Value>> | null> {
    checkOnlyKey('get', key, none)
    this.#refuseIfEnded()
    const json = this.#writes.has(key)
      ? await this.#writes.get(key)?.json
      : (await this.#read(key))?.value
    return json === undefined
      ? null
      : { key, value: (await this.#bucket.codec.decode(key, json)) as Value }
  }

  /** Reads several keys side by side. The results are in the order of the keys. */
  async getMany<Value extends T = T>(
    keys: readonly string[],
    ...none: never[]
  ): Promise<(TransactionEntry<NoInfer<Value>> | null)[]> {
    checkNoMore('getMany', none)
    checkKeys(keys)
    return Promise.all(keys.map((key) => this.get<Value>(key)))
  }

  /** Stores a value when the transaction commits. A key that the transaction has read keeps what the options do not name. */
  put(key: string, value: T, options: EditOptions = {}): void {
    this.#refuseIfEnded()
    this.#writes.set(key, putOf(this.#bucket, key, value, options))
  }

  /** Deletes a key when the transaction commits. */
  delete(key: string, ...none: never[]): void {
    checkOnlyKey('delete', key, none)
    this.#refuseIfEnded()
    this.#writes.set(key, null)
  }

  #read(key: string): Promise<Sibling | null> {
    const { deadlineMs, signal } = this.#limits
    const known = this.#snapshot.get(key)
    const read =
      this.#reads.get(key) ??
      (known === undefined
        ? retrying(deadlineMs, () => this.#bucket.read(key, signal))
        : Promise.resolve(known))
    this.#reads.set(key, read)
    return read
  }

  /**
   * After a run that has only read, takes a snapshot of its keys for the next run, or else returns null. The keys of earlier runs
   * fill the rest, because the values may decide which keys the function reads.
   */
  async #nextSnapshot(): Promise<Snapshot | null> {
    if (this.#reads.size > keysMax) return null
    const keys = [...new Set([...this.#reads.keys(), ...this.#snapshot.keys()])].slice(0, keysMax)
    const { deadlineMs, signal } = this.#limits
    return retrying(deadlineMs, () => snapshotOf(this.#bucket, keys, { signal }))
  }

  /** Checks all reads and applies the writes. Returns the refusal, or null after a commit. */
  async #commit(): Promise<AnnealClientError | null> {
    if (this.#writes.size === 0 && [...this.#reads.keys()].every((key) => this.#snapshot.has(key)))
      return null
    const found = await settled([...this.#reads])
    const checks = [...found].map(([key, read]) => ({ key, etag: read?.etag ?? null }))
    const send = (some: readonly Check[]) =>
      attempt(this.#bucket, some, this.#writes, found, this.#limits)
    if (this.#writes.size > 0 || checks.length <= keysMax) return send(checks)
    // An ETag never returns, so a key that still has it has had it since the read. A missing key may have had a value
    // meanwhile. So the missing keys are checked first and together, and that instant is the snapshot.
    const refusal = await send(checks.filter(({ etag }) => etag === null))
    if (refusal !== null) return refusal
    const present = checks.filter(({ etag }) => etag !== null)
    return (await Promise.all(groupsOf(present).map(send))).find((one) => one !== null) ?? null
  }

  #refuseIfEnded(): void {
    if (this.#hasEnded)
      throw AnnealClientError.misused('the transaction has ended: await its work in its function')
  }
}

/** Refuses a further key or a condition, which the method would ignore. */
function checkOnlyKey(method: string, key: string, others: readonly unknown[]): void {
  checkKeys([key])
  checkNoMore(method, others)
}

function putOf<T>(bucket: AtomicBucket<T>, key: string, value: T, options: EditOptions) {
  checkKeys([key])
  checkOptions(options, 'ttlSeconds', 'contentType', 'meta')
  const json = bucket.codec.encode(key, value)
  // The commit reports an invalid value.
  json.catch(() => {})
  return { ...options, json }
}

/** Waits for the reads of some keys. */
async function settled(
  reads: readonly (readonly [string, Promise<Sibling | null>])[]
): Promise<ReadonlyMap<string, Sibling | null>> {
  return new Map(await Promise.all(reads.map(async ([key, read]) => [key, await read] as const)))
}

function limitsOf(options: CommitOptions): Limits {
  checkOptions(options, 'retryForMs', 'signal')
  const { retryForMs = retryForMsDefault, signal } = options
  return { deadlineMs: performance.now() + retryForMs, signal }
}

/** Refuses more keys than one snapshot can have. */
export function checkFitsSnapshot(keys: readonly string[]): void {
  const { size } = new Set(keys)
  if (size <= keysMax) return
  throw AnnealClientError.misused(
    `${size} keys are too many for one snapshot: read at most ${keysMax}, read them in a transaction, or pass snapshot: false`
  )
}

function groupsOf<Item>(items: readonly Item[]): Item[][] {
  const length = Math.ceil(items.length / keysMax)
  return Array.from({ length }, (_, index) => items.slice(index * keysMax, (index + 1) * keysMax))
}

function atomicCall(bucket: string, body: object, timeout?: number): Call {
  const query = { bucketType: 'consistent', timeout }
  return call('POST', withQuery(`/atomic/${segment('bucket', bucket)}`, query), body)
}

/** Reads up to 16 keys at one instant. Returns null if other atomic writes have kept them locked. */
async function snapshotOf<T>(
  bucket: AtomicBucket<T>,
  gets: readonly string[],
  options: CallOptions
): Promise<Snapshot | null> {
  const request = {
    ...atomicCall(bucket.name, { gets }, options.timeoutMs),
    ...callLimits(options)
  }
  try {
    const results = (await bucket.ask({ ...request, isSafeToRetry: true }, 'results')) as
      | BatchResultJson[]
      | null
    return new Map(
      gets.map((key, index) => {
        const result = results?.[index]
        return [
          key,
          result?.value === undefined ? null : siblingOf({ ...result, value: result.value })
        ]
      })
    )
  } catch (thrown) {
    if (hasCode(thrown, 'conflict')) return null
    throw thrown
  }
}

/** Sends one atomic write, whose puts edit the values in `found`. Returns the error for a failed check or a conflict, or null after a commit. */
async function attempt<T>(
  bucket: AtomicBucket<T>,
  checks: readonly Check[],
  writes: Writes,
  found: ReadonlyMap<string, Sibling | null>,
  { deadlineMs, signal }: Limits
): Promise<AnnealClientError | null> {
  const keys = new Set([...checks.map(({ key }) => key), ...writes.keys()])
  if (keys.size === 0) return null
  if (keys.size > keysMax)
    throw AnnealClientError.misused(
      `${keys.size} keys are too many to check and write at one instant, so nothing was written: use at most ${keysMax}. Only a transaction that writes nothing may read more, of which at most ${keysMax} may be missing`
    )
  const ops = [...writes].map(async ([key, put]) => {
    if (put === null) return { op: 'delete', key }
    const olds = [found.get(key) ?? []].flat()
    const value = toBase64(bytesOf(await bucket.codec.withUntouched(key, await put.json, olds)))
    const ifNew = { contentType: 'application/json', ttlSeconds: bucket.ttlSeconds }
    const { contentType, ttlSeconds: ttl, keepTtl } = editOf(olds, put, ifNew)
    // The cluster keeps the metadata by itself.
    const meta = put.meta instanceof Map ? Object.fromEntries(put.meta) : put.meta
    return { op: 'put', key, value, contentType, ttl, keepTtl, meta }
  })
  const body = {
    checks: checks.map(({ key, etag }) =>
      etag === null ? { key, ifNoneMatch: '*' } : { key, ifMatch: etag }
    ),
    ops: await Promise.all(ops)
  }
  const request = { ...atomicCall(bucket.name, body), signal }
  const send = () =>
    writes.size === 0
      ? bucket.ask({ ...request, isSafeToRetry: true }, 'committed')
      : bucket.write({ ...request, idempotency: 'supported', repeatUntilMs: deadlineMs })
  try {
    const isUntyped = (await retrying(deadlineMs, send)) === null
    const key = isUntyped ? checks.find(({ etag }) => etag !== null)?.key : undefined
    if (key !== undefined) return AnnealClientError.unmet(key, 'the bucket is empty')
    if (writes.size > 0) bucket.backoff.noteCommit()
    return null
  } catch (thrown) {
    if (hasCode(thrown, 'precondition_failed', 'conflict') && !thrown.mayBeApplied) return thrown
    throw thrown
  }
}

/** Repeats an action after transient errors that had no effect, for ten seconds from the first one. */
function retrying<T>(deadlineMs: number, action: () => Promise<T>): Promise<T> {
  let outageEndsMs: number | undefined
  const mayRepeat = (error: AnnealClientError) => {
    outageEndsMs ??= performance.now() + outageMsMax
    return error.isTransient && !error.mayBeApplied && performance.now() < outageEndsMs
  }
  return repeatUntil(deadlineMs, mayRepeat, action)
}
