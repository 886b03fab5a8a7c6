/** Typed handles of buckets. Each has the methods that suit its type of bucket, and stores its values as JSON. */

import {
  type AtomicBucket,
  AtomicWrite,
  type CommitOptions,
  checkFitsSnapshot,
  Transaction
} from './atomic.ts'
import type { Backoff } from './backoff.ts'
import { AnnealClientError, hasCode } from './client-error.ts'
import { callOptions, rangeOptions } from './data-calls.ts'
import type { DataClient } from './data-client.ts'
import type { DeletedKeys, DeletePrefixOptions } from './delete-prefix.ts'
import { type EditOptions, editOf, oldestFirst } from './edit.ts'
import type { HttpCaller } from './http-caller.ts'
import { jsonAdvice, lossIn, type NameIfJson } from './json.ts'
import { type Lock, type LockOptions, lockOptions } from './lock.ts'
import type { PatchOf } from './patch-types.ts'
import { checkArgument, checkKeys, checkNoMore, checkOptions, kinds } from './requests.ts'
import { markOf } from './results.ts'
import { repeatUntil } from './retry.ts'
import type {
  BucketProperties,
  CallOptions,
  Conditions,
  DeleteOptions,
  Marked,
  PatchOperation,
  RangeOfKeys,
  Sibling
} from './types.ts'
import {
  deleteKey,
  type Merge,
  type Merged,
  type NoValue,
  type UpdateOptions,
  type UpdateResult,
  unchanged,
  valuesOf
} from './update.ts'
import { type StandardSchema, ValueCodec } from './value-codec.ts'
import {
  type MirrorOptions,
  mirror,
  mirrorOptions,
  type WatchEvent,
  type WatchOptions
} from './watch.ts'

export interface BucketOptions<T> {
  /**
   * Checks each value that is read or written, except for what `increment` and `patch` write. A value that fails it is an error with the
   * code `invalid_value`. An edit keeps the stored fields that the schema strips. The schema gets an integer beyond 2⁵³ as a bigint.
   */
  readonly schema?: StandardSchema<T> | undefined
  /** Seconds until a new value expires, unless its write names another time. Default: the bucket's `ttl`. */
  readonly ttlSeconds?: number | undefined
}

/** The options of a handle whose bucket is not consistent. `r` and `w` are the quorums of each call that names none. Default: those of the bucket. */
export interface QuorumBucketOptions<T> extends BucketOptions<T>, Quorums {}

export interface SiblingsBucketOptions<T> extends QuorumBucketOptions<T> {
  /**
   * Merges the values of concurrent writes, which come with the oldest first. It may get one value twice, or a value
   * beside the result of an earlier merge that includes it. So a union is a correct merge, and a sum is not.
   */
  readonly resolve: (values: readonly T[]) => T
}

/** The name and the options of a handle. A type that JSON cannot hold compiles only with a schema, which may restore it. */
export type HandleArguments<T, Options> =
  | [name: NameIfJson<T>, options: Options]
  | [name: string, options: Options & { readonly schema: StandardSchema<T> }]

/** A key with its value. */
export interface Entry<T> extends Marked {
  readonly key: string
  readonly value: T
  /** The time of expiry in ISO 8601, or null if the value never expires. */
  readonly expires: string | null
}

/** An entry of a consistent bucket. */
export interface RevisedEntry<T> extends Entry<T> {
  /** Changes with each write. Pass it as `ifMatch`, or pass the entry to `atomic().check`. */
  readonly etag: string
}

/** An entry of a `siblings` bucket. */
export interface ResolvedEntry<T> extends Entry<T> {
  /** The causal context of the values that were merged into this one. */
  readonly context: string
}

/** `synced` says that the watch has caught up. */
export type Change<T> =
  | { readonly type: 'put'; readonly key: string; readonly value: T; readonly cursor: string }
  | { readonly type: 'delete'; readonly key: string; readonly cursor: string }
  | { readonly type: 'synced'; readonly cursor: string }

interface OnInvalid {
  /** Skips the keys whose values are invalid, and is called for each. Without it, or if it throws, the iteration ends with the error. */
  readonly onInvalid?: ((key: string, error: AnnealClientError) => void) | undefined
}

export interface ListEntriesOptions extends RangeOfKeys, OnInvalid {}

export interface PageOptions extends ListEntriesOptions {
  /** The cursor of the previous page. Without one, the page is the first. */
  readonly cursor?: string | null | undefined
}

export interface EntryPage<E> extends Marked {
  readonly entries: readonly E[]
  /** Pass this with the same range to get the next page; null after the last page. */
  readonly cursor: string | null
}

/** The result of a handle's `patch`. */
export interface PatchedDocument<T> extends Marked {
  /**
   * The document as the node of the patch has it, which may lack recent patches through other nodes. It is null if the node could not
   * return it, or if it fails the schema. The patch has been applied in both cases.
   */
  readonly document: T | null
  /** The time of expiry in ISO 8601, or null if the document never expires. */
  readonly expires: string | null
}

export interface WriteOptions extends CallOptions {
  /** Seconds until the value expires; 0 means never. */
  readonly ttlSeconds?: number | undefined
}

/**
 * Computes the new value of a key from its present one, or returns `deleteKey` or `unchanged`. It may run again if another client was
 * first. If it throws, nothing is written.
 */
export type Updater<T, Result = T | NoValue> = (current: T | undefined) => Result | Promise<Result>

/** The value of a key after an update. It may be undefined only if the function may return `deleteKey` or `unchanged`. */
type Updated<T, Result> = [Extract<Result, NoValue>] extends [never] ? T : T | undefined

/** Names the entry that a write replaces. An earlier read has returned it. */
interface Replacing<T> {
  readonly replacing?: ResolvedEntry<T> | null | undefined
}

/** The quorums of a call. They have no effect in a consistent bucket. */
type Quorums<Name extends 'r' | 'w' = 'r' | 'w'> = Pick<DeleteOptions, Name>

/** The key must have this ETag, or the write fails with `precondition_failed`. */
type IfMatch = Pick<Conditions, 'ifMatch'>

/** The values of a key, of which there are several after concurrent writes. */
interface Found extends Marked {
  readonly key: string
  readonly context: string
  readonly siblings: readonly [Sibling, ...Sibling[]]
}

/** The part of `AnnealClient` that the handles call. */
interface KeyCalls extends DataClient {
  update(
    bucket: string,
    key: string,
    merge: Merge<Merged | NoValue>,
    options: UpdateOptions
  ): Promise<UpdateResult | null>
  lock(bucket: string, key: string, options: LockOptions): Promise<Lock>
}

/** What a client gives to each of its handles. */
export interface HandleParts {
  readonly client: KeyCalls
  readonly caller: HttpCaller
  readonly backoff: Backoff
  readonly name: string
  /** Resolves once the bucket has the type of the handle. It returns the same promise again, unless that is named as `outdated`. */
  readonly ensureType: (type: BucketProperties['type'], outdated?: Promise<void>) => Promise<void>
  /** Notes that a write has shown the bucket to have this type. */
  readonly noteType: (type: BucketProperties['type']) => void
  /** Asks whether the bucket is as a new one: empty, and of the default type instead of this one. Errors: `wrong_type` for any other type. */
  readonly isUntyped: (type: BucketProperties['type']) => Promise<boolean>
  /** Like `isUntyped`, but the client asks only once. With `mayHaveKeys`, it asks again if the bucket had no type then. */
  readonly checkType: (type: BucketProperties['type'], mayHaveKeys: boolean) => Promise<void>
}

const contentType = 'application/json'
/** The values that an entry of a `siblings` bucket was made of. A put that replaces a copy of an entry reads them again. */
const siblingsByEntry = new WeakMap<object, readonly Sibling[]>()
const entriesPerPage = 100
const getOptions = [...callOptions, 'r']
const deleteOptions = [...callOptions, 'r', 'w']
const writeOptions = [...callOptions, 'w', 'ttlSeconds']

/** The methods that all types of bucket have. The first write gives the bucket its type, and a read only checks it. */
abstract class Bucket<T, E extends Entry<T>> {
  abstract readonly type: BucketProperties['type']
  readonly name: string
  protected readonly client: KeyCalls
  protected readonly ttlSeconds: number | undefined
  protected readonly parts: HandleParts
  protected readonly codec: ValueCodec<T>
  readonly #quorums: Quorums

  constructor(parts: HandleParts, { schema, ttlSeconds, r, w }: QuorumBucketOptions<T>) {
    this.#quorums = { r, w }
    this.name = parts.name
    this.client = parts.client
    this.ttlSeconds = ttlSeconds
    this.parts = parts
    this.codec = new ValueCodec(parts.name, schema)
  }

  /**
   * Gives the bucket its type, unless it has it. Await this at the start of an application in order to fail early.
   * Errors: `bucket_not_empty` if the bucket has keys of another type; `wrong_type` if the token may not set the type.
   */
  async ready(...none: never[]): Promise<void> {
    checkNoMore('ready', none)
    await this.parts.ensureType(this.type).catch(async (thrown: unknown) => {
      // Setting a type needs a majority, but reading it does not.
      if (!hasCode(thrown, 'quorum_unavailable') || (await this.parts.isUntyped(this.type)))
        throw thrown
    })
  }

  /** Reads a key. Resolves with null if it has no value. Only `onMinority` can then tell that the read had no majority. */
  async get(key: string, options: CallOptions & Quorums<'r'> = {}): Promise<E | null> {
    checkKeys([key])
    checkOptions(options, ...getOptions)
    const read = await this.client.get(this.name, key, this.withQuorums(options, 'r'))
    await this.parts.checkType(this.type, read.kind !== 'missing').catch(onlyTransient)
    if (read.kind === 'missing') return null
    const [first, ...others] = read.kind === 'value' ? [read] : read.siblings
    const found = { key, context: read.context, ...markOf(read.minority) }
    return first ? this.entryOf({ ...found, siblings: [first, ...others] }) : null
  }

  /** Reads several keys side by side. The results are in the order of the keys, and are no snapshot. */
  async getMany(
    keys: readonly string[],
    options: CallOptions & Quorums<'r'> = {}
  ): Promise<(E | null)[]> {
    checkKeys(keys)
    checkOptions(options, ...getOptions)
    return Promise.all(keys.map((key) => this.get(key, options)))
  }

  async delete(key: string, options: CallOptions & Quorums = {}): Promise<void> {
    checkOptions(options, ...deleteOptions)
    return this.remove(key, options)
  }

  /** Yields the entries of a range, in the order of their keys. Errors: `invalid_value`, unless `onInvalid` handles it. */
  async *list(options: ListEntriesOptions = {}): AsyncGenerator<E, void> {
    checkOptions(options, 'onInvalid', ...rangeOptions, ...callOptions)
    await this.parts.checkType(this.type, true).catch(onlyTransient)
    let { onInvalid, ...range } = this.withQuorums(options, 'r')
    for (;;) {
      let skipped = 0
      let last = ''
      for await (const item of this.client.items(this.name, range)) {
        last = item.key
        const entry = await ifValid(item.key, this.entryOf(item), onInvalid)
        if (entry === undefined) skipped++
        else yield entry
      }
      if (skipped === 0 || range.limit === undefined) return
      // Skipped keys do not count towards the limit, because a short page would look like the end of the range.
      range = {
        ...range,
        limit: skipped,
        ...(range.reverse ? { end: last } : { start: `${last}\0` })
      }
    }
  }

  /** Returns up to `limit` entries, by default 100. Only the last page has fewer. Errors: those of `list`. */
  async page(options: PageOptions = {}): Promise<EntryPage<E>> {
    checkArgument('the options', options, kinds.object)
    const {
      cursor: given,
      onInvalid,
      limit = entriesPerPage,
      ...range
    } = this.withQuorums(options, 'r')
    checkOptions(
      { ...options, cursor: given ?? undefined },
      'cursor',
      'onInvalid',
      ...rangeOptions,
      ...callOptions
    )
    await this.parts.checkType(this.type, true).catch(onlyTransient)
    const entries: E[] = []
    let cursor = given ?? null
    let isMinority = false
    do {
      const rest = { limit: limit - entries.length, cursor: cursor ?? undefined, values: true }
      const page = await this.client.list(this.name, { ...range, ...rest })
      for (const item of page.items ?? []) {
        const entry = await ifValid(item.key, this.entryOf(item), onInvalid)
        if (entry !== undefined) entries.push(entry)
      }
      cursor = page.cursor
      isMinority ||= page.minority === true
    } while (cursor !== null && entries.length < limit)
    return { entries, cursor, ...markOf(isMinority) }
  }

  /** Deletes the keys with a prefix. `AnnealClient.deletePrefix` has the rules, so a handle's default of `available` does not apply. */
  async deletePrefix(prefix: string, options: DeletePrefixOptions = {}): Promise<DeletedKeys> {
    await this.parts.checkType(this.type, true).catch(onlyTransient)
    checkArgument('the options', options, kinds.object)
    const quorumOf = (name: 'r' | 'w') =>
      options[name] ?? (this.#quorums[name] === 'available' ? undefined : this.#quorums[name])
    return this.client.deletePrefix(this.name, prefix, {
      ...options,
      r: quorumOf('r'),
      w: quorumOf('w')
    })
  }

  /** Yields the present keys, then `synced`, and then each change. `AnnealClient.watch` has the rules. Errors: also those of `list`. */
  async *watch(
    options: Omit<WatchOptions, 'values'> & OnInvalid = {}
  ): AsyncGenerator<Change<T>, void> {
    checkOptions(options, ...mirrorOptions, 'initial', 'since', 'onInvalid')
    const { onInvalid, ...rest } = options
    for await (const event of this.#events(rest)) {
      if (event.type !== 'put') yield event
      else {
        const { type, key, siblings, cursor } = event
        const value = await ifValid(key, this.oneValueOf(key, siblings), onInvalid)
        if (value !== undefined) yield { type, key, value, cursor }
      }
    }
  }

  /** Yields a map of all values, and a new one after each change. `AnnealClient.mirror` has the rules. Errors: also those of `list`. */
  async *mirror(options: MirrorOptions & OnInvalid = {}): AsyncGenerator<Map<string, T>, void> {
    checkOptions(options, ...mirrorOptions, 'onInvalid')
    const { onInvalid, ...rest } = options
    yield* mirror<T>(
      () => this.#events(rest),
      ({ key, siblings }) => ifValid(key, this.oneValueOf(key, siblings), onInvalid)
    )
  }

  /** The first write gives a bucket its type, which expires the cursors. A watch that began before it goes on with the new keys. */
  async *#events(options: WatchOptions): AsyncGenerator<WatchEvent, void> {
    let mayRestart = await this.#isUntypedOnceReachable(options)
    try {
      for await (const event of this.client.watch(this.name, { ...options, values: true })) {
        mayRestart &&= event.type === 'synced'
        yield event
      }
    } catch (thrown) {
      if (!mayRestart || options.since !== undefined || !hasCode(thrown, 'cursor_expired'))
        throw thrown
      yield* this.#events({ ...options, initial: true })
    }
  }

  /** Like the watch that follows it, this outlasts transient errors. */
  async #isUntypedOnceReachable({ signal, onRetry }: WatchOptions): Promise<boolean> {
    const mayRepeat = (error: AnnealClientError) => {
      if (error.isTransient) onRetry?.(error, false)
      return error.isTransient
    }
    const ask = async () => !signal?.aborted && this.parts.isUntyped(this.type)
    return repeatUntil(Infinity, mayRepeat, ask)
  }

  protected abstract entryOf(found: Found): Promise<E>

  /** Runs a write that the cluster refuses in a bucket of another type. After a drop, it gives the bucket its type again, and writes once more. */
  protected async write<Result>(attempt: () => Promise<Result>): Promise<Result> {
    const ready = this.parts.ensureType(this.type)
    // Setting a type needs a majority. The bucket may have it already, and otherwise the cluster refuses the write.
    const failure = await ready.then(() => null, onlyTransient)
    try {
      const result = await attempt()
      if (failure !== null) this.parts.noteType(this.type)
      return result
    } catch (thrown) {
      if (!hasCode(thrown, 'wrong_type') || !('bucketType' in thrown.problem)) throw thrown
      if (failure !== null) throw failure
      await this.parts.ensureType(this.type, ready)
      return attempt()
    }
  }

  /** Returns the one value of a key. Errors: `wrong_type` for siblings, which show that the bucket was dropped. */
  protected oneValueOf(key: string, [only, ...others]: readonly Sibling[]): Promise<T> {
    if (only !== undefined && others.length === 0) return this.codec.decode(key, only.value)
    throw this.retyped(key)
  }

  protected retyped(key: string): AnnealClientError {
    return AnnealClientError.wrongType(
      `key ${JSON.stringify(key)} has siblings, so bucket ${JSON.stringify(this.name)} is no longer of the type ${this.type}`
    )
  }

  protected async plainEntryOf({ key, siblings, minority }: Found): Promise<Entry<T>> {
    const value = await this.oneValueOf(key, siblings)
    return { key, value, expires: siblings[0].expires, ...markOf(minority) }
  }

  /**
   * Runs `AnnealClient.update` on typed values, and returns the value that the key then has, with the ETag of its write.
   * An existing key keeps what the options do not name.
   */
  protected async change(
    key: string,
    next: (values: readonly Sibling[]) => Promise<T | NoValue>,
    options: CallOptions & EditOptions
  ): Promise<{ readonly value: T | undefined; readonly etag: string }> {
    let kept: readonly Sibling[] = []
    const merge: Merge<Merged | NoValue> = async (values) => {
      const result = await next(values)
      kept = result === unchanged ? values : []
      if (result === unchanged || result === deleteKey) return result as NoValue
      return {
        value: await this.codec.withUntouched(key, await this.codec.encode(key, result), values),
        contentType: options.contentType ?? (values.length === 0 ? contentType : undefined)
      }
    }
    const all = { ...options, ttlSecondsIfNew: this.ttlSeconds, bucketType: this.type }
    const written = await this.write(() => this.client.update(this.name, key, merge, all))
    if (written === null)
      return { value: kept.length === 0 ? undefined : await this.oneValueOf(key, kept), etag: '' }
    return {
      value: await this.codec.decode(key, written.value),
      etag: written.etag
    }
  }

  protected async updateWith<Result extends T | NoValue>(
    key: string,
    updater: Updater<T, Result>,
    options: CallOptions & EditOptions
  ): Promise<Updated<T, Result>> {
    checkOptions(options, ...writeOptions, 'r', 'retryForMs', 'contentType', 'meta')
    checkArgument('the updater', updater, kinds.function)
    checkKeys([key])
    const next = async (values: readonly Sibling[]) =>
      updater(values.length === 0 ? undefined : await this.oneValueOf(key, values))
    return (await this.change(key, next, this.withQuorums(options, 'r', 'w'))).value as Updated<
      T,
      Result
    >
  }

  /** Stores a value, with the handle's time to live unless the options name another. Resolves with its ETag. */
  protected async store(
    key: string,
    value: T,
    options: WriteOptions & DeleteOptions
  ): Promise<string> {
    checkKeys([key])
    const text = await this.codec.encode(key, value)
    const all = {
      ...this.withTtl(this.withQuorums(options, 'w')),
      contentType,
      bucketType: this.type
    }
    return (await this.write(() => this.client.put(this.name, key, text, all))).etag
  }

  protected async remove(key: string, options: DeleteOptions): Promise<void> {
    checkKeys([key])
    await this.write(() =>
      this.client.delete(this.name, key, {
        ...this.withQuorums(options, 'r', 'w'),
        bucketType: this.type
      })
    )
  }

  /** Adds the handle's quorums with these names, unless the options have their own. */
  protected withQuorums<Options extends CallOptions & Quorums>(
    options: Options,
    ...names: readonly ('r' | 'w')[]
  ): Options {
    const quorums = names.map((name) => [name, options[name] ?? this.#quorums[name]])
    return { ...options, ...Object.fromEntries(quorums) }
  }

  protected withTtl<Options extends WriteOptions>(options: Options): Options {
    return { ...options, ttlSeconds: options.ttlSeconds ?? this.ttlSeconds }
  }
}

/** A bucket in which the writes of a key happen one after the other. */
export class ConsistentBucket<T> extends Bucket<T, RevisedEntry<T>> {
  readonly type = 'consistent'
  readonly #atomicBucket: AtomicBucket<T>

  constructor(parts: HandleParts, options: BucketOptions<T>) {
    super(parts, options)
    this.#atomicBucket = {
      name: this.name,
      ttlSeconds: this.ttlSeconds,
      codec: this.codec,
      // The commit checks the type of the bucket.
      read: async (key, signal) => {
        const read = await this.client.get(this.name, key, { signal })
        if (read.kind === 'siblings') throw this.retyped(key)
        return read.kind === 'value' ? read : null
      },
      write: (request) => this.write(() => parts.caller.field(request, 'committed')),
      ask: (request, field) =>
        parts.caller.field(request, field).catch(async (thrown) => {
          if (!hasCode(thrown, 'wrong_type')) throw thrown
          return (await parts.isUntyped(this.type)) ? null : parts.caller.field(request, field)
        }),
      backoff: parts.backoff
    }
  }

  /**
   * Reads up to 16 keys at one instant. The results are in the order of the keys. More keys need `snapshot: false`, and are read
   * in groups of 16, each at its own instant. Errors: `conflict` if the keys could not be read together in time.
   */
  override async getMany(
    keys: readonly string[],
    options: CallOptions & { readonly snapshot?: boolean | undefined } = {}
  ): Promise<(RevisedEntry<T> | null)[]> {
    checkKeys(keys)
    checkOptions(options, ...callOptions, 'snapshot')
    const { snapshot = true, ...rest } = options
    if (snapshot) checkFitsSnapshot(keys)
    const found = await Transaction.readInGroups(this.#atomicBucket, keys, rest)
    return Promise.all(
      found.map(([key, only]) => only && this.entryOf({ key, context: '', siblings: [only] }))
    )
  }

  /** Starts a write of up to 16 keys that takes effect all or not at all: `atomic().check(entry).put(key, value).delete(other).commit()`. */
  atomic(...none: never[]): AtomicWrite<T> {
    checkNoMore('atomic', none)
    return new AtomicWrite(this.#atomicBucket)
  }

  /**
   * Runs a function that reads and writes up to 16 keys at one instant, and resolves with its result. The function runs again if a key
   * that it has read has changed, so it must have no other effects. If it throws, nothing is written. The result of a function that
   * writes nothing is a snapshot. Such a function may read more than 16 keys, but then ends only if none of them changes while it runs.
   *
   * Errors: a transient error after ten seconds; after `retryForMs`, `conflict` or an error with `mayBeApplied`.
   */
  transaction<Result>(
    action: (tx: Transaction<T>) => Result | Promise<Result>,
    options: CommitOptions = {}
  ): Promise<Result> {
    return Transaction.run(this.#atomicBucket, action, options)
  }

  /** Stores a value, and resolves with its ETag. With `ifMatch` it is an edit: it reads the key, which keeps what the options do not name. */
  async put(key: string, value: T, options: WriteOptions & IfMatch = {}): Promise<string> {
    checkOptions(options, ...writeOptions, 'ifMatch')
    const { ifMatch, ...rest } = options
    if (ifMatch === undefined) return this.store(key, value, rest)
    checkKeys([key])
    const listed: readonly string[] = ifMatch.match(/[^\s",]+/g) ?? []
    const ifListed = async ([held]: readonly Sibling[]) => {
      if (held !== undefined && (ifMatch === '*' || listed.includes(held.etag))) return value
      const state = held === undefined ? 'no value' : `the ETag "${held.etag}"`
      throw AnnealClientError.unmet(key, `the ifMatch condition has failed: the key has ${state}`)
    }
    return (await this.change(key, ifListed, rest)).etag
  }

  override async delete(key: string, options: CallOptions & IfMatch = {}): Promise<void> {
    checkOptions(options, ...deleteOptions, 'ifMatch')
    return this.remove(key, options)
  }

  /** Stores a value unless the key has one, and resolves with whether it has done so. Of concurrent calls, exactly one does. */
  async create(key: string, value: T, options: WriteOptions = {}): Promise<boolean> {
    checkOptions(options, ...writeOptions)
    try {
      await this.store(key, value, { ...options, ifNoneMatch: '*' })
      return true
    } catch (thrown) {
      if (hasCode(thrown, 'precondition_failed')) return false
      throw thrown
    }
  }

  /**
   * Changes a value by compare-and-set, and resolves with the new one. The key keeps what the options do not name.
   * It has the time limit and the errors of `transaction`.
   */
  update<Result extends T | NoValue>(
    key: string,
    updater: Updater<T, Result>,
    options: CallOptions & EditOptions & CommitOptions = {}
  ): Promise<Updated<T, Result>> {
    return this.updateWith(key, updater, options)
  }

  /**
   * Adds to a number, and resolves with the sum. The time to live applies only to a new key.
   * Errors: `invalid_value` with `mayBeApplied` if the sum is beyond 2⁵³. `AnnealClient.increment` returns a bigint.
   */
  async increment(
    this: ConsistentBucket<number>,
    key: string,
    options: WriteOptions & { readonly by?: number | undefined } = {}
  ): Promise<number> {
    checkOptions(options, ...callOptions, 'ttlSeconds', 'by')
    checkKeys([key])
    const all = this.withTtl(options)
    const { value } = await this.write(() => this.client.increment(this.name, key, all))
    if (Number.isSafeInteger(Number(value))) return Number(value)
    const error = this.codec.invalid(
      key,
      `is now ${value}, which a JavaScript number would round: call increment of the client, which returns a bigint`
    )
    error.mayBeApplied = true
    throw error
  }

  /** Starts the time to live of a key again. Resolves with false if the key has no value. */
  async touch(key: string, options: WriteOptions = {}): Promise<boolean> {
    checkOptions(options, ...callOptions, 'ttlSeconds')
    checkKeys([key])
    const all = this.withTtl(options)
    return (await this.write(() => this.client.touch(this.name, key, all))) !== null
  }

  /** Takes a lock, as `AnnealClient.lock` does. Its value is not JSON, so keep locks in a bucket of their own. */
  async lock(key: string, options: LockOptions): Promise<Lock> {
    checkKeys([key])
    checkOptions(options, ...lockOptions)
    return this.write(() => this.client.lock(this.name, key, options))
  }

  protected async entryOf(found: Found): Promise<RevisedEntry<T>> {
    return { ...(await this.plainEntryOf(found)), etag: found.siblings[0].etag }
  }
}

/** A bucket in which the last write wins. It has no `update`, because that would lose concurrent changes. */
export class LwwBucket<T> extends Bucket<T, Entry<T>> {
  readonly type = 'lww'

  /** Stores a value, and resolves with its ETag. */
  async put(key: string, value: T, options: WriteOptions & Quorums<'w'> = {}): Promise<string> {
    checkOptions(options, ...writeOptions)
    return this.store(key, value, options)
  }

  protected entryOf(found: Found): Promise<Entry<T>> {
    return this.plainEntryOf(found)
  }
}

/** A bucket of documents whose concurrent changes merge. Its schema checks only what is read, and fails no patch. */
export class CrdtBucket<T> extends Bucket<T, Entry<T>> {
  readonly type = 'crdt'

  /**
   * Applies operations to a document, all or none, and resolves with the document. Their paths and values follow the handle's type. The
   * handle's time to live applies only to a new document.
   */
  async patch(
    key: string,
    ops: readonly PatchOf<T>[],
    options: WriteOptions & Quorums<'w'> = {}
  ): Promise<PatchedDocument<T>> {
    checkOptions(options, ...writeOptions, 'context')
    checkArgument('the operations', ops, kinds.array)
    checkKeys([key])
    const loss = lossIn(ops, 'ops')
    if (loss !== null)
      throw this.codec.invalid(key, `cannot be patched, because ${loss}: ${jsonAdvice}`)
    const untyped = ops as readonly unknown[] as readonly PatchOperation[]
    const isDefault = options.ttlSeconds === undefined && this.ttlSeconds !== undefined
    const given = this.withQuorums(options, 'w')
    const all = isDefault ? { ...this.withTtl(given), keepTtl: true } : given
    const written = await this.write(() => this.client.patch(this.name, key, untyped, all))
    // An error would make the caller repeat a patch that has been applied.
    const document =
      written.document &&
      (await this.codec.decode(key, JSON.stringify(written.document)).catch(() => null))
    return { document, expires: written.expires, ...markOf(written.minority) }
  }

  protected entryOf(found: Found): Promise<Entry<T>> {
    return this.plainEntryOf(found)
  }
}

/** A bucket that keeps all concurrent writes. The handle merges them with its resolver, so no key piles up siblings. */
export class SiblingsBucket<T> extends Bucket<T, ResolvedEntry<T>> {
  readonly type = 'siblings'
  readonly #resolve: SiblingsBucketOptions<T>['resolve']

  constructor(parts: HandleParts, options: SiblingsBucketOptions<T>) {
    super(parts, options)
    if (typeof options.resolve !== 'function')
      throw AnnealClientError.misused(
        'a siblings bucket needs the option resolve, which merges concurrent values'
      )
    this.#resolve = options.resolve
  }

  /**
   * Stores a value in place of the entry `replacing`, which an earlier read has returned. The key keeps what the options do not name.
   * Without that entry, the write has seen no value, so the resolver merges it with the present ones, and the handle's time to live
   * starts again. Resolves with the ETag of the stored value.
   */
  async put(
    key: string,
    value: T,
    options: WriteOptions & Replacing<T> & Quorums<'w'> = {}
  ): Promise<string> {
    checkOptions(options, ...writeOptions, 'replacing')
    checkKeys([key])
    // The resolver could hide a part of the value that JSON would change.
    const text = await this.codec.encode(key, value)
    const { replacing, ...rest } = this.withQuorums(options, 'w')
    try {
      if (replacing) return await this.#replace(key, text, replacing, rest)
    } catch (thrown) {
      // Many puts have replaced the same entry, so this one merges what they have left.
      if (!hasCode(thrown, 'too_many_siblings')) throw thrown
    }
    const merged = async (values: readonly Sibling[]) =>
      values.length === 0 ? value : this.#resolve([...(await this.#decodeAll(key, values)), value])
    // The read needs no more replicas than the write. A value that it misses stays as a sibling.
    const all = { ...(replacing ? rest : this.withTtl(rest)), r: rest.w }
    return (await this.change(key, merged, all)).etag
  }

  async #replace(
    key: string,
    text: string,
    entry: ResolvedEntry<T>,
    { ttlSeconds, w, ...call }: WriteOptions & Quorums<'w'>
  ): Promise<string> {
    const { context } = entry
    const seen =
      siblingsByEntry.get(entry) ??
      valuesOf(await this.client.get(this.name, key, { ...call, r: w, context }))
    const edit = editOf(seen, { ttlSeconds }, { ttlSeconds: this.ttlSeconds, contentType })
    const whole = await this.codec.withUntouched(key, text, seen)
    const all = { ...call, ...edit, w, context, bucketType: this.type } as const
    return (await this.write(() => this.client.put(this.name, key, whole, all))).etag
  }

  /** Deletes the entry `replacing`, and spares the writes that it has not seen. Without that entry, it deletes all present values. */
  override async delete(
    key: string,
    options: CallOptions & Replacing<T> & Quorums = {}
  ): Promise<void> {
    checkOptions(options, ...deleteOptions, 'replacing')
    const { replacing, ...rest } = options
    // A get that has found nothing has seen no write.
    if (replacing === null) return checkKeys([key])
    return this.remove(key, { ...rest, context: replacing?.context })
  }

  /** Replaces the values that a read finds, and resolves with the new one. The key keeps what the options do not name. */
  update<Result extends T | NoValue>(
    key: string,
    updater: Updater<T, Result>,
    options: CallOptions & EditOptions & CommitOptions & Quorums = {}
  ): Promise<Updated<T, Result>> {
    return this.updateWith(key, updater, options)
  }

  protected override async oneValueOf(key: string, siblings: readonly Sibling[]): Promise<T> {
    if (siblings.length === 1) return super.oneValueOf(key, siblings)
    return this.#resolve(await this.#decodeAll(key, siblings))
  }

  protected async entryOf(found: Found): Promise<ResolvedEntry<T>> {
    const entry = { ...(await this.plainEntryOf(found)), context: found.context }
    siblingsByEntry.set(entry, found.siblings)
    return entry
  }

  #decodeAll(key: string, siblings: readonly Sibling[]): Promise<T[]> {
    return Promise.all(oldestFirst(siblings).map(({ value }) => this.codec.decode(key, value)))
  }
}

/** Returns a transient error, and throws any other. */
function onlyTransient(thrown: unknown): AnnealClientError {
  if (thrown instanceof AnnealClientError && thrown.isTransient) return thrown
  throw thrown
}

/** With `onInvalid`, resolves with undefined in place of an invalid value, which it reports there. */
function ifValid<Value>(
  key: string,
  value: Promise<Value>,
  onInvalid: OnInvalid['onInvalid']
): Promise<Value | undefined> {
  return value.catch((thrown) => {
    if (onInvalid === undefined || !hasCode(thrown, 'invalid_value')) throw thrown
    onInvalid(key, thrown)
    return undefined
  })
}
