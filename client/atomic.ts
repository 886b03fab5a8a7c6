/** Atomic writes and transactions on several keys of one consistent bucket. */

import type { Call } from './call.ts'
import { AnnealClientError, hasCode } from './client-error.ts'
import { call, checkArgument, checkKeys, checkOptions, kinds, segment, withQuery } from './requests.ts'
import { repeatUntil } from './retry.ts'
import { sleep } from './sleep.ts'
import type { CallOptions, PutOptions, Sibling } from './types.ts'
import { bytesOf, toBase64 } from './values.ts'

/** The state that a key must have. An entry from `get` is a check. With `etag: null`, the key must have no value. */
export interface Check {
  readonly key: string
  readonly etag: string | null
}

/** If `ok` is false, the check of `key` has failed, and nothing was written. */
export type CommitResult = { readonly ok: true } | { readonly ok: false; readonly key: string }

export interface CommitOptions extends Pick<CallOptions, 'signal'> {
  /** No further attempt starts after this time. Default: two minutes. */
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
  encode(key: string, value: T): Promise<string>
  decode(key: string, text: string): Promise<T>
  read(key: string, signal: AbortSignal | undefined): Promise<Sibling | null>
  send(request: Call): Promise<unknown>
}

type Ttl = Pick<PutOptions, 'ttlSeconds'>
/** The last write of each key. Null is a delete. A schema may be asynchronous, so the JSON of a put is a promise. */
type Writes = Map<string, (Ttl & { readonly json: Promise<string> }) | null>

interface Limits extends Pick<CallOptions, 'signal'> {
  /** By `performance.now`. */
  readonly deadlineMs: number
}

const keysMax = 16
const retryForMsDefault = 120_000
/**
 * A writer that has lost a race pauses for up to this many times the duration of its attempt. Few writers then run at
 * once, which leaves gaps in which a reader of many keys gets its snapshot. The pause shrinks with each further loss:
 * the winner starts its next transaction at once, so a client that paused longer after each loss would starve.
 */
const writerPauseFactor = 48
const pauseMsMax = 8000

/** Collects checks and writes on up to 16 keys, which `commit` applies all or not at all. The last write of a key wins. */
export class AtomicWrite<T> {
  readonly #bucket: AtomicBucket<T>
  readonly #checks: Check[] = []
  readonly #writes: Writes = new Map()

  constructor(bucket: AtomicBucket<T>) {
    this.#bucket = bucket
  }

  /** Requires that these entries are unchanged. For a key that must have no value, pass `{ key, etag: null }`. */
  check(...entries: readonly Check[]): this {
    for (const entry of entries) {
      if (entry?.etag !== null && typeof entry?.etag !== 'string')
        throw AnnealClientError.misused(
          'check takes an entry from get, or { key, etag: null } for a key that must have no value'
        )
      checkKeys([entry.key])
      this.#checks.push({ key: entry.key, etag: entry.etag })
    }
    return this
  }

  put(key: string, value: T, options: Ttl = {}): this {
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
    for (let losses = 1; ; losses++) {
      const startMs = performance.now()
      const refusal = await attempt(this.#bucket, checks, writes, limits)
      if (refusal === null) return { ok: true }
      if (refusal.code !== 'conflict') return { ok: false, key: String(refusal.problem['key']) }
      await pauseAfter(refusal, pauseMsOf(startMs, writes, losses), limits)
    }
  }
}

/** One run of a transaction's function. It sees its own writes, and reads each key from the cluster only once. */
export class Transaction<T> {
  readonly #bucket: AtomicBucket<T>
  readonly #limits: Limits
  readonly #reads = new Map<string, Promise<Sibling | null>>()
  readonly #writes: Writes = new Map()
  #hasEnded = false

  private constructor(bucket: AtomicBucket<T>, limits: Limits) {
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
    for (let losses = 1; ; losses++) {
      const startMs = performance.now()
      const tx = new Transaction(bucket, limits)
      const outcome = (async () => action(tx))()
      // The reads of a function that has thrown are checked too, because a mix of old and new values may have made it throw.
      await outcome
        .catch(() => tx.#writes.clear())
        .finally(() => {
          tx.#hasEnded = true
        })
      const refusal = await tx.#commit()
      if (refusal === null) return outcome
      await pauseAfter(refusal, pauseMsOf(startMs, tx.#writes, losses), limits)
    }
  }

  /** Reads a key. Resolves with null if it has no value. */
  async get(key: string, ...none: never[]): Promise<TransactionEntry<T> | null> {
    checkOnlyKey('get', key, none)
    this.#refuseIfEnded()
    const json = this.#writes.has(key)
      ? await this.#writes.get(key)?.json
      : (await this.#read(key))?.text()
    return json === undefined ? null : { key, value: await this.#bucket.decode(key, json) }
  }

  /** Reads several keys side by side. The results are in the order of the keys. */
  async getMany(keys: readonly string[]): Promise<(TransactionEntry<T> | null)[]> {
    checkKeys(keys)
    return Promise.all(keys.map((key) => this.get(key)))
  }

  /** Stores a value when the transaction commits. Like any put, it sets the expiry anew. */
  put(key: string, value: T, options: Ttl = {}): void {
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
    const read =
      this.#reads.get(key) ??
      repeatUntil(deadlineMs, mayRepeat, () => this.#bucket.read(key, signal))
    this.#reads.set(key, read)
    return read
  }

  /** Checks all reads and applies the writes. Returns the refusal, or null after a commit. */
  async #commit(): Promise<AnnealClientError | null> {
    const checkOf = async ([key, read]: [string, Promise<Sibling | null>]) => ({
      key,
      etag: (await read)?.etag ?? null
    })
    const checks = await Promise.all([...this.#reads].map(checkOf))
    const send = (some: readonly Check[]) => attempt(this.#bucket, some, this.#writes, this.#limits)
    if (this.#writes.size > 0 || checks.length <= keysMax) return send(checks)
    // An ETag never returns, so a key that still has it has had it since the read. A missing key may have had a value
    // meanwhile. So the missing keys are checked first and together, and that instant is the snapshot.
    const refusal = await send(checks.filter(({ etag }) => etag === null))
    if (refusal !== null) return refusal
    const present = checks.filter(({ etag }) => etag !== null)
    const calls = []
    while (present.length > 0) calls.push(send(present.splice(0, keysMax)))
    return (await Promise.all(calls)).find((one) => one !== null) ?? null
  }

  #refuseIfEnded(): void {
    if (this.#hasEnded)
      throw AnnealClientError.misused('the transaction has ended: await its work in its function')
  }
}

/** Refuses a further key or a condition, which the method would ignore. */
function checkOnlyKey(method: string, key: string, others: readonly unknown[]): void {
  checkKeys([key])
  if (others.some((other) => other !== undefined))
    throw AnnealClientError.misused(`this ${method} takes one key, and no options`)
}

function putOf<T>(bucket: AtomicBucket<T>, key: string, value: T, options: Ttl) {
  checkKeys([key])
  checkOptions(options, 'ttlSeconds')
  const json = bucket.encode(key, value)
  // The commit reports an invalid value.
  json.catch(() => {})
  return { json, ttlSeconds: options.ttlSeconds ?? bucket.ttlSeconds }
}

function limitsOf(options: CommitOptions): Limits {
  checkOptions(options, 'retryForMs', 'signal')
  const { retryForMs = retryForMsDefault, signal } = options
  return { deadlineMs: performance.now() + retryForMs, signal }
}

/** Sends one atomic write. Returns the error for a failed check or a conflict, or null after a commit. */
async function attempt<T>(
  bucket: AtomicBucket<T>,
  checks: readonly Check[],
  writes: Writes,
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
    const value = toBase64(bytesOf(await put.json))
    return { op: 'put', key, value, contentType: 'application/json', ttl: put.ttlSeconds }
  })
  const body = {
    checks: checks.map(({ key, etag }) =>
      etag === null ? { key, ifNoneMatch: '*' } : { key, ifMatch: etag }
    ),
    ops: await Promise.all(ops)
  }
  const path = withQuery(`/atomic/${segment('bucket', bucket.name)}`, { bucketType: 'consistent' })
  const repeats: Partial<Call> =
    writes.size === 0
      ? { isSafeToRetry: true }
      : { idempotency: 'supported', repeatUntilMs: deadlineMs }
  const request = { ...call('POST', path, body), ...repeats, signal }
  try {
    await repeatUntil(deadlineMs, mayRepeat, () => bucket.send(request))
    return null
  } catch (thrown) {
    if (hasCode(thrown, 'precondition_failed', 'conflict') && !thrown.mayBeApplied) return thrown
    throw thrown
  }
}

function mayRepeat(error: AnnealClientError): boolean {
  return error.isTransient && !error.mayBeApplied
}

/** Returns the longest pause after an attempt that began at `startMs` and has lost a race. */
function pauseMsOf(startMs: number, writes: Writes, losses: number): number {
  const factor = writes.size > 0 ? writerPauseFactor : 1
  return Math.min((performance.now() - startMs) * factor, pauseMsMax) / losses
}

/** Pauses for a random part of `pauseMs`. Errors: `conflict` if the time is over. */
async function pauseAfter(
  refusal: AnnealClientError,
  pauseMs: number,
  limits: Limits
): Promise<void> {
  const leftMs = limits.deadlineMs - performance.now()
  if (leftMs > 0) return sleep(Math.random() * Math.min(pauseMs, leftMs / 2), limits.signal)
  const { key } = refusal.problem
  const detail = `other clients kept changing the key ${JSON.stringify(key)}, so nothing was written: call again, or pass a longer retryForMs`
  const problem = { code: 'conflict', title: 'Conflict', detail, status: 409, key } as const
  throw new AnnealClientError(refusal.node, problem, true, refusal)
}
