/** Metadata that travels with a value. */
export interface ValueInfo {
  readonly contentType: string
  /** The `X-Meta-*` headers, names in lower case and without the prefix. */
  readonly meta: ReadonlyMap<string, string>
  /** Names this very write; without the quotes that it has as a header. */
  readonly etag: string
  /** In ISO 8601, whole seconds for a single value; empty where the server says none. */
  readonly lastModified: string
  /** When the value expires, in ISO 8601, whole seconds for a single value; null: never. */
  readonly expires: string | null
}

export interface Sibling extends ValueInfo {
  readonly value: Uint8Array
}

/**
 * What a key holds. `context` names everything that this answer shows; give it to the write that is to replace it.
 * Siblings are writes that had not seen each other: write once with the context to settle them.
 */
export type GetResult =
  | ({ readonly kind: 'value'; readonly value: Uint8Array; readonly context: string } & ValueInfo)
  | { readonly kind: 'siblings'; readonly siblings: readonly Sibling[]; readonly context: string }
  | MissingResult

/** As GetResult, without the values. */
export type HeadResult =
  | ({ readonly kind: 'value'; readonly context: string } & ValueInfo)
  | { readonly kind: 'siblings'; readonly context: string }
  | MissingResult

/** There is no value; a key that was deleted has a context all the same. */
export interface MissingResult {
  readonly kind: 'missing'
  readonly deleted: boolean
  readonly context: string | null
}

export interface WriteResult {
  readonly context: string
  readonly etag: string
  /** When the written value expires, in ISO 8601 and whole seconds; null: never. */
  readonly expires: string | null
}

/** A number of replicas, or a name for one. */
export type Quorum = number | 'one' | 'quorum' | 'all' | 'local_quorum' | 'each_quorum'

export interface CallOptions {
  /** False: only the replicas of the key count, nobody stands in. */
  readonly sloppy?: boolean | undefined
  /** How long the server may take, in milliseconds. */
  readonly timeoutMs?: number | undefined
  /** Gives the call up, which then fails with `aborted`. What a write has done until then stays done. */
  readonly signal?: AbortSignal | undefined
}

export interface ReadOptions extends CallOptions {
  readonly r?: Quorum | undefined
  /** Answer at least what this context has seen, or 503 `stale`. Null, as it is of a key without a value: nothing. */
  readonly context?: string | null | undefined
}

/** A write whose condition does not hold is refused with `precondition_failed`. */
export interface Conditions {
  /** The key must have this ETag, or with `*` any value at all. */
  readonly ifMatch?: string | undefined
  /** The key must not have this ETag, or with `*` no value at all. */
  readonly ifNoneMatch?: string | undefined
}

export interface DeleteOptions extends CallOptions, Conditions {
  readonly w?: Quorum | undefined
  /** What the writer had read, null where that was nothing; without one a put is blind and makes a sibling. */
  readonly context?: string | null | undefined
}

export interface PutOptions extends DeleteOptions {
  readonly contentType?: string | undefined
  /** Kept with the value and given back; names become lower case. */
  readonly meta?: ReadonlyMap<string, string> | Readonly<Record<string, string>> | undefined
  /** Seconds until the value expires; 0: never. Absent: as the bucket says. */
  readonly ttlSeconds?: number | undefined
}

export type BatchOperation =
  | { readonly op: 'get'; readonly bucket: string; readonly key: string }
  | {
      readonly op: 'put'
      readonly bucket: string
      readonly key: string
      readonly value: Uint8Array | string
      readonly contentType?: string | undefined
      /** As `ttlSeconds` of a put. */
      readonly ttl?: number | undefined
      readonly context?: string | null | undefined
    }
  | {
      readonly op: 'delete'
      readonly bucket: string
      readonly key: string
      readonly context?: string | null | undefined
    }

/**
 * The outcome of one operation, in the order asked: the status that it would have had alone, and for a get of status 200
 * the value, for one of status 300 the siblings. A `code` and a `detail` say why an operation failed.
 */
export interface BatchResult extends Partial<Sibling> {
  readonly status: number
  readonly context?: string | null
  readonly siblings?: readonly Sibling[]
  readonly code?: string
  readonly detail?: string
  readonly [field: string]: unknown
}

/** What holds for all keys of a bucket; null where the defaults of the cluster do. */
export interface BucketProperties {
  /** `siblings` keeps writes that had not seen each other, `lww` only the last one. */
  readonly conflict: 'siblings' | 'lww'
  /** Seconds after which a value expires that was written without a time of its own; null: never. */
  readonly ttl: number | null
  readonly r: Quorum | null
  readonly w: Quorum | null
}

export interface NamedBucket extends BucketProperties {
  readonly bucket: string
}

export interface ListOptions extends Pick<CallOptions, 'signal'> {
  readonly prefix?: string | undefined
  readonly limit?: number | undefined
  readonly cursor?: string | undefined
}

export interface ListResult {
  readonly keys: readonly string[]
  /** Ask again with this for more; null at the end. */
  readonly cursor: string | null
}
