/** The options and the results of the client's calls on keys and buckets. */

/** A result that has a revision if its bucket is consistent. */
export interface Revised {
  /** The revision replaces the context, which is empty in such a bucket. It grows with each write of a key, and may be 0 for a missing key. */
  readonly revision?: bigint
}

/** A result that may have come from fewer replicas than a majority. */
export interface Marked {
  /** Present if the quorum `available` has found no majority. The result then promises only what the quorum `one` does. */
  readonly minority?: true
}

/** The metadata of a value. */
export interface ValueInfo extends Revised {
  readonly contentType: string
  /** The `X-Meta-*` headers, names in lower case and without the prefix. */
  readonly meta: ReadonlyMap<string, string>
  /** Identifies this version. It has no quotes, unlike the header. */
  readonly etag: string
  /** The time of the write in ISO 8601, or empty if it is unknown. A single value has only whole seconds. */
  readonly lastModified: string
  /** The time of expiry in ISO 8601, or null if the value never expires. A single value has only whole seconds. */
  readonly expires: string | null
}

/** The bytes of a value. The methods are not enumerable, so a copy made with `...` lacks them. */
export interface Value {
  readonly value: Uint8Array
  /** Decodes the value as UTF-8. */
  text(): string
  /** Parses the value as JSON, without checking that it is a `T`. Throws SyntaxError, or `invalid_value` for an integer that it would round. */
  json<T = unknown>(): T
}

/** One value of a key, with its metadata. */
export interface Sibling extends ValueInfo, Value {}

/**
 * The result of a read. Pass `context` to the write that replaces it. Siblings come from concurrent writes; one write
 * with the context resolves them.
 */
export type GetResult =
  | ({ readonly kind: 'value'; readonly context: string } & Sibling & Marked)
  | ({
      readonly kind: 'siblings'
      readonly siblings: readonly Sibling[]
      readonly context: string
    } & Marked)
  | MissingResult

/** The result of `head`. It is like GetResult, with the `size` in bytes in the place of the value. */
export type HeadResult =
  | ({ readonly kind: 'value'; readonly context: string; readonly size: number } & ValueInfo &
      Marked)
  | ({ readonly kind: 'siblings'; readonly context: string } & Marked)
  | MissingResult

/** The result of a read of a key that has no value. A deleted key still has a context. */
export interface MissingResult extends Revised, Marked {
  readonly kind: 'missing'
  readonly deleted: boolean
  readonly context: string | null
}

/** The result of a write. Pass `context` to the next write of the key. */
export interface WriteResult extends Revised, Marked {
  readonly context: string
  readonly etag: string
  /** When the written value expires, in ISO 8601 and whole seconds, or null if it never does. */
  readonly expires: string | null
}

/** A number of replicas, or a name for one. */
export type Quorum =
  number | 'one' | 'quorum' | 'all' | 'local_quorum' | 'each_quorum' | 'available'

/** The options that every call on keys accepts. */
export interface CallOptions {
  /** If false, only replicas count towards the quorum, and fallbacks do not. */
  readonly sloppy?: boolean | undefined
  /** How long the server may take, in milliseconds. */
  readonly timeoutMs?: number | undefined
  /** Aborts the call. This does not undo a write. */
  readonly signal?: AbortSignal | undefined
  /** Is called for each answer that has the mark `minority`. It also serves the calls whose result has no room for the mark, such as null. */
  readonly onMinority?: (() => void) | undefined
}

/** The options of a read. `r` is the number of replicas that must answer. */
export interface ReadOptions extends CallOptions {
  readonly r?: Quorum | undefined
  /** Requires a result at least as new as this context; otherwise the read fails with `stale`. */
  readonly context?: string | null | undefined
}

/**
 * The conditions of a write. A write whose condition does not hold is refused with `precondition_failed`. Only in a
 * consistent bucket are the check and the write atomic. Any other refuses `ifNoneMatch` with `wrong_type`, and `lww` and
 * `crdt` also `ifMatch`. In `siblings`, two writers can pass the same `ifMatch`, and both values are kept.
 */
export interface Conditions {
  /** The key must have this ETag, or with `*` any value at all. */
  readonly ifMatch?: string | undefined
  /** The key must not have this ETag, or with `*` no value at all. Only a consistent bucket takes it: any other answers `wrong_type`. */
  readonly ifNoneMatch?: string | undefined
}

/** The options of a delete, which the other writes extend. `w` is the number of replicas that must store the write. */
export interface DeleteOptions extends CallOptions, Conditions {
  /** The quorum of the read that a condition needs, or a delete without a context. */
  readonly r?: Quorum | undefined
  readonly w?: Quorum | undefined
  /** The context of the preceding read. A put without one is blind and creates a sibling. A consistent bucket refuses it. */
  readonly context?: string | null | undefined
  /** The write is refused with `wrong_type` if the bucket has another type. */
  readonly bucketType?: BucketProperties['type'] | undefined
}

export interface PutOptions extends DeleteOptions {
  readonly contentType?: string | undefined
  /** Stored and returned with the value. Names become lower case. */
  readonly meta?: ReadonlyMap<string, string> | Readonly<Record<string, string>> | undefined
  /** Seconds until the value expires; 0 means never. Default: the bucket's `ttl`. */
  readonly ttlSeconds?: number | undefined
  /** If the key has a value, the new one keeps its expiry, and `ttlSeconds` does not apply. */
  readonly keepTtl?: boolean | undefined
  /** If the key has a value, the new one keeps its metadata, and `meta` does not apply. A consistent key needs its ETag in `ifMatch`. */
  readonly keepMeta?: boolean | undefined
  /** The ETag of the one sibling whose expiry and metadata the new value keeps. */
  readonly sibling?: string | undefined
}

export interface TouchOptions extends CallOptions, Conditions, Pick<PutOptions, 'ttlSeconds'> {}

/** The options of an increment. `ttlSeconds` applies only if the key has no value yet. */
export interface IncrementOptions extends TouchOptions {
  /** A whole number, which may be negative. Default: 1. */
  readonly by?: number | bigint | undefined
}

export interface IncrementResult extends WriteResult {
  readonly value: bigint
}

export type Json =
  null | boolean | number | string | readonly Json[] | { readonly [field: string]: Json }

/** An operation on a document. `path` is the JSON Pointer of a field, such as `/quantities/milk`. */
export type PatchOperation =
  | { readonly op: 'increment'; readonly path: string; readonly by?: number }
  | { readonly op: 'add' | 'remove' | 'set'; readonly path: string; readonly value: Json }
  | { readonly op: 'delete'; readonly path: string }

/** The options of a patch. With the `context` of an earlier read, the patch removes only what that read has seen. */
export interface PatchOptions extends DeleteOptions, Pick<PutOptions, 'keepTtl'> {
  /** Seconds until the document expires; 0 means never. By default it keeps its expiry. */
  readonly ttlSeconds?: number | undefined
}

export interface PatchResult extends WriteResult {
  /** The document after the patch. Null if the node has applied the patch but could not return the document. */
  readonly document: { readonly [field: string]: Json } | null
}

interface KeyOperation<Name> {
  readonly op: Name
  readonly bucket: string
  readonly key: string
}

interface WriteOperation<Name> extends KeyOperation<Name>, Conditions {
  /** Seconds until the value expires; 0 means never. Default: the bucket's `ttl`. A document keeps its expiry. */
  readonly ttl?: number | undefined
  readonly context?: string | null | undefined
}

/** One operation of a batch. Each has the meaning of the client's method with its name, except for `set`. */
export type BatchOperation =
  | (KeyOperation<'get'> & {
      /** Returns a document as its state, which a `set` operation accepts, and not as plain JSON. */
      readonly state?: boolean | undefined
    })
  | (WriteOperation<'patch'> &
      Pick<PutOptions, 'keepTtl'> & { readonly ops: readonly PatchOperation[] })
  | (WriteOperation<'put'> &
      Pick<NewSibling, 'value'> &
      Pick<PutOptions, 'contentType' | 'meta' | 'keepTtl' | 'keepMeta'>)
  | (Omit<WriteOperation<'delete'>, 'ttl'> & {
      /** With a `context`: a `crdt` bucket refuses the delete with 412 if the key has changed since, as an `lww` bucket always does. */
      readonly onlySeen?: boolean | undefined
    })
  | (Omit<WriteOperation<'increment' | 'touch'>, 'context'> & {
      /** The amount that an increment adds. Its result has the new number as its value. */
      readonly by?: number | bigint | undefined
    })
  | SetOperation

/** Gives a key these siblings as new versions, in one write. It may be repeated after any error. */
export interface SetOperation extends KeyOperation<'set'> {
  readonly siblings: readonly NewSibling[]
  /** If the key has a value: `replace` it (the default), `keep` it, or `add` the siblings that it lacks. */
  readonly ifPresent?: 'replace' | 'keep' | 'add' | undefined
  /** With `add`, the sibling is added unless the key already has its value this many times. Default: 1. */
  readonly copies?: number | undefined
  /** The operation fails with `precondition_failed` if the bucket has another type, as after a drop. */
  readonly type?: BucketProperties['type'] | undefined
}

/** One value of a `set` operation. A `Sibling` from a read can be passed unchanged. */
export interface NewSibling extends Pick<PutOptions, 'contentType' | 'meta'> {
  readonly value: Uint8Array | ArrayBuffer | string
  /** The time of expiry in ISO 8601, or null for never. Default: the bucket's `ttl`. */
  readonly expires?: string | null | undefined
  /** The time of the original write in ISO 8601. An `lww` bucket stores only the latest sibling. */
  readonly lastModified?: string | undefined
}

/**
 * The result of one batch operation. A get has a value with status 200 and siblings with status 300. A failed operation
 * has `code` and `detail`.
 */
export interface BatchResult extends Partial<Sibling>, Marked {
  readonly status: number
  readonly context?: string | null
  readonly siblings?: readonly Sibling[]
  /** The outcome of a `set` operation. `expired` means that all its siblings had expired. */
  readonly outcome?: 'written' | 'kept' | 'expired'
  /** The number of versions that a set wrote. */
  readonly written?: number
  /** The generation of the bucket that a set has used. A drop or a new type changes it. */
  readonly generation?: number
  readonly code?: string
  readonly detail?: string
  readonly [field: string]: unknown
}

/** The properties of a bucket. Null selects the cluster's default. */
export interface BucketProperties {
  /** `siblings` keeps all concurrent writes, `lww` only the last one, `crdt` merges them, and `consistent` orders them. */
  readonly type: 'siblings' | 'lww' | 'crdt' | 'consistent'
  /** The default time to live in seconds; null means never. */
  readonly ttl: number | null
  readonly r: Quorum | null
  readonly w: Quorum | null
  /** The quotas, at which all writes but deletes fail with `quota_exceeded`. Each is absent if there is none, and null removes it. */
  readonly maxKeys?: number | null
  readonly maxBytes?: number | null
}

export interface NamedBucket extends BucketProperties {
  readonly bucket: string
}

export interface BucketSize {
  /** The keys that have a value. */
  readonly keys: number
  /** The bytes of those values, without the other copies. */
  readonly bytes: number
}

/** One bucket in the list of all buckets. */
export interface BucketSummary extends NamedBucket, BucketSize {}

/** The options of a batch. They apply to all its operations. */
export interface BatchOptions extends CallOptions {
  readonly r?: Quorum | undefined
  readonly w?: Quorum | undefined
}

/** Selects keys of a bucket. They are ordered by their UTF-8 bytes. */
export interface RangeOfKeys extends Omit<ReadOptions, 'context'> {
  readonly prefix?: string | undefined
  /** The least key, inclusive, also with `reverse`. */
  readonly start?: string | undefined
  /** The key before which the range ends, also with `reverse`. */
  readonly end?: string | undefined
  /** Begins with the greatest key. */
  readonly reverse?: boolean | undefined
  /** The most keys to return. For `list` it limits one page, and for `keys`, `items` and `details` all pages together. */
  readonly limit?: number | undefined
}

export interface ListOptions extends RangeOfKeys {
  readonly cursor?: string | undefined
  /** Also returns the values of the keys, in `items`. */
  readonly values?: boolean | undefined
  /** With `values`, returns a document as its state, which a `set` operation accepts. */
  readonly state?: boolean | undefined
  /** Also returns what `head` tells about each key, in `details`. It excludes `values`. */
  readonly details?: boolean | undefined
}

/** A listed key without its values. Siblings have the attributes of the latest one, and the expiry of the one that lives longest. */
export interface KeyDetails extends ValueInfo, Marked {
  readonly key: string
  readonly context: string
  /** The bytes of all siblings. Null for a document whose stored state has more than 4 KiB. */
  readonly size: number | null
  /** The number of values, which is above 1 after concurrent writes. */
  readonly siblings: number
}

/** A listed key with its values. It has more than one after concurrent writes. */
export interface ListedItem extends Marked {
  readonly key: string
  readonly context: string
  readonly siblings: readonly [Sibling, ...Sibling[]]
}

/** One page of a listing. */
export interface ListResult extends Marked {
  readonly keys: readonly string[]
  /** The keys with their values. It is present only with the option `values`. */
  readonly items?: readonly ListedItem[]
  /** It is present only with the option `details`. */
  readonly details?: readonly KeyDetails[]
  /** Pass this to get the next page; null after the last page. */
  readonly cursor: string | null
}

/** The bytes from `start` up to but not including `end`, or the final `last` bytes. A range may reach past the end. */
export type ByteRange =
  { readonly start: number; readonly end?: number } | { readonly last: number }

export interface RangeOptions extends ReadOptions {
  /** The ETag of the sibling to read. */
  readonly sibling?: string | undefined
  /** The ETag of the parts that were read earlier. If the value has changed, the result is the whole new value. */
  readonly ifRange?: string | undefined
}

/** The result of `getRange`. It is like GetResult, but a `value` is the part at offset `start` of a value of `size` bytes. */
export type RangeResult =
  | (Extract<GetResult, { kind: 'value' }> & { readonly start: number; readonly size: number })
  | Exclude<GetResult, { kind: 'value' }>

/** The identity that a server reports in its headers. A field is null if the server does not report it. */
export interface NodeIdentity {
  readonly node: string | null
  /** The id of the cluster. Empty while the node belongs to none. */
  readonly clusterIds: readonly string[]
  readonly epoch: string | null
  /** Whether the processes of a host share this address, so that the next call may reach another node. */
  readonly isSharedPort: boolean
}
