import type { Answer } from './answer.ts'
import type { Call } from './call.ts'
import { AnnealClientError } from './client-error.ts'
import { HttpCaller } from './http-caller.ts'
import { type Lock, type LockOptions, takeLock } from './lock.ts'
import {
  call,
  callLimits,
  callQuery,
  checkOptions,
  keyTarget,
  segment,
  withQuery
} from './requests.ts'
import {
  type BatchResultJson,
  batchResultOf,
  contextOf,
  getResultOf,
  isMissing,
  itemOf,
  missing,
  type PageJson,
  written
} from './results.ts'
import { type TlsOptions, tlsFromEnvironment } from './tls.ts'
import { authorizer, type TokenOption, tokenFromEnvironment } from './token.ts'
import type {
  BatchOperation,
  BatchOptions,
  BatchResult,
  ByteRange,
  Conditions,
  DeleteOptions,
  GetResult,
  HeadResult,
  IncrementOptions,
  IncrementResult,
  ListedItem,
  ListOptions,
  ListResult,
  PatchOperation,
  PatchOptions,
  PatchResult,
  PutOptions,
  RangeOfKeys,
  RangeOptions,
  RangeResult,
  ReadOptions,
  TouchOptions,
  WriteResult
} from './types.ts'
import { type Merge, type UpdateOptions, type UpdateResult, Updates } from './update.ts'
import {
  asHeader,
  bytesOf,
  setHeader,
  siblingsOf,
  toBase64,
  valueInfo,
  withDecoders
} from './values.ts'
import { type WatchEvent, type WatchOptions, watch } from './watch.ts'

export interface AnnealClientOptions {
  /** Base URLs of one or more nodes of a cluster, such as `http://127.0.0.1:8801`. The first is preferred. */
  readonly nodes: readonly string[]
  /** The time limit of one call, including failover. Default: 10 seconds. A longer `timeoutMs` on a call extends it. */
  readonly timeoutMs?: number
  /** The access token. Default in Node.js: ANNEAL_TOKEN, or the file that ANNEAL_TOKEN_FILE names. */
  readonly token?: TokenOption | undefined
  /**
   * Default in Node.js: the files that ANNEAL_CACERT, ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY name. With any of them, a
   * node that is given as `host:port` means HTTPS.
   */
  readonly tls?: TlsOptions
  /** Called when all nodes are unavailable. Returns further nodes of the same cluster, from service discovery for example. */
  readonly moreNodes?: (() => Promise<readonly string[]>) | undefined
  /**
   * Whether a call on a key goes straight to one of its replicas, in the region of the first node. With `auto`, the default,
   * it does if every one of `nodes` is an address that a member advertises, and so never behind a proxy or a load balancer.
   */
  readonly ringAware?: boolean | 'auto' | undefined
  /** Whether the calls of one event-loop tick share requests. Each call keeps its own result. Default: true. */
  readonly autoBatch?: boolean | undefined
}

/** A client that only reads and writes keys. `AnnealClient` adds the calls for operators. */
export class DataClient {
  protected readonly caller: HttpCaller
  readonly #updates = new Updates(this)

  /** Throws TypeError if `nodes` is empty or contains an invalid URL, or the token or a certificate is unusable. */
  constructor(options: AnnealClientOptions) {
    const { nodes, timeoutMs = 10_000, token = tokenFromEnvironment(), moreNodes } = options
    const { tls = tlsFromEnvironment(), ringAware = 'auto', autoBatch = true } = options
    const authorize = authorizer(token)
    this.caller = new HttpCaller({
      nodes,
      timeoutMs,
      authorize,
      tls,
      moreNodes,
      ringAware,
      autoBatch
    })
  }

  /** The base URLs of the nodes, in the order in which the next call tries them. A call on a key may try its replicas first. */
  get nodes(): readonly string[] {
    return this.caller.nodes
  }

  async get(bucket: string, key: string, options: ReadOptions = {}): Promise<GetResult> {
    return getResultOf(await this.#read('GET', bucket, key, options))
  }

  /**
   * Reads a part of a value. A key with siblings returns them whole, unless `options.sibling` selects one.
   * Throws AnnealClientError with the code `range_not_satisfiable` if the range starts after the end of the value.
   */
  async getRange(
    bucket: string,
    key: string,
    range: ByteRange,
    options: RangeOptions = {}
  ): Promise<RangeResult> {
    const answer = await this.#read('GET', bucket, key, options, rangeHeader(range))
    if (answer.status === 404) return missing(answer)
    const context = contextOf(answer)
    if (answer.status === 300) return { kind: 'siblings', siblings: siblingsOf(answer), context }
    const { body: value, headers } = answer
    const [, start = 0, size = value.length] =
      /^bytes (\d+)-\d+\/(\d+)$/.exec(headers.get('content-range') ?? '') ?? []
    const position = { start: Number(start), size: Number(size) }
    return withDecoders({ kind: 'value', value, context, ...position, ...valueInfo(headers) })
  }

  async head(bucket: string, key: string, options: ReadOptions = {}): Promise<HeadResult> {
    const answer = await this.#read('HEAD', bucket, key, options)
    if (answer.status === 404) return missing(answer)
    const context = contextOf(answer)
    if (answer.status === 300) return { kind: 'siblings', context }
    return { kind: 'value', context, ...valueInfo(answer.headers) }
  }

  async put(
    bucket: string,
    key: string,
    value: Uint8Array | string,
    options: PutOptions = {}
  ): Promise<WriteResult> {
    const headers = dataHeaders(options)
    setHeader(headers, 'content-type', options.contentType ?? 'application/octet-stream')
    for (const [name, text] of entriesOf(options.meta))
      setHeader(headers, `x-meta-${name}`, asHeader(text))
    const target = keyTarget(bucket, key, {
      ...callQuery(options),
      w: options.w,
      ttl: options.ttlSeconds
    })
    const body = bytesOf(value)
    return written(
      await this.caller.call({ method: 'PUT', ...target, headers, body, ...callLimits(options) })
    )
  }

  /**
   * Applies operations to a document in a `crdt` bucket, all or none. The client never resends a patch that may have been
   * applied: it throws AnnealClientError with `mayBeApplied`.
   */
  async patch(
    bucket: string,
    key: string,
    ops: readonly PatchOperation[],
    options: PatchOptions = {}
  ): Promise<PatchResult> {
    const headers = dataHeaders(options).set('content-type', 'application/json')
    const target = keyTarget(bucket, key, {
      ...callQuery(options),
      w: options.w,
      ttl: options.ttlSeconds
    })
    const body = bytesOf(JSON.stringify({ ops }))
    const answer = await this.caller.call({
      method: 'PATCH',
      ...target,
      headers,
      body,
      ...callLimits(options)
    })
    const document =
      answer.status === 204 ? null : answer.json<NonNullable<PatchResult['document']>>()
    return { ...written(answer), document }
  }

  /**
   * Reads a key, passes its values to `merge`, and writes the result in their place. It retries transient errors, and
   * never applies a change twice. Updates of one key by this client run in order.
   *
   * In a consistent bucket it is a compare-and-set, and starts again if another client was first. After a write with an
   * unknown outcome, it throws AnnealClientError with `mayBeApplied`.
   */
  update(
    bucket: string,
    key: string,
    merge: Merge,
    options: UpdateOptions = {}
  ): Promise<UpdateResult> {
    return this.#updates.run(bucket, key, merge, options)
  }

  /** Adds to a number of 64 bits in a consistent bucket. After an error with `mayBeApplied`, a second call may count twice. */
  async increment(
    bucket: string,
    key: string,
    options: IncrementOptions = {}
  ): Promise<IncrementResult> {
    const answer = await this.caller.call(actionCall('increment', bucket, key, options))
    return { ...written(answer), value: BigInt(answer.text()) }
  }

  /** Sets the expiry of a key in a consistent bucket. Resolves with null if the key has no value. */
  async touch(
    bucket: string,
    key: string,
    options: TouchOptions = {}
  ): Promise<WriteResult | null> {
    const isAccepted = (answer: Answer) => answer.code() === 'not_found'
    const answer = await this.caller.call({
      ...actionCall('touch', bucket, key, options),
      isAccepted
    })
    return answer.status === 404 ? null : written(answer)
  }

  /**
   * Takes a lock in a consistent bucket. Resolves with null if another client still holds it after `waitSeconds`. After an
   * error with `mayBeApplied`, the lock may be blocked for one lease.
   */
  lock(bucket: string, key: string, options: LockOptions): Promise<Lock | null> {
    return takeLock(this, bucket, key, options)
  }

  /** Deletes the versions that the context covers, or without a context all versions that a read finds. */
  async delete(bucket: string, key: string, options: DeleteOptions = {}): Promise<WriteResult> {
    const headers = dataHeaders(options)
    const target = keyTarget(bucket, key, { ...callQuery(options), w: options.w })
    return written(
      await this.caller.call({ method: 'DELETE', ...target, headers, ...callLimits(options) })
    )
  }

  /** Runs many operations in one request. A batch is not atomic: each result has its own status. */
  async batch(
    operations: readonly BatchOperation[],
    options: BatchOptions = {}
  ): Promise<readonly BatchResult[]> {
    const ops = operations.map(operationAsJson)
    const isRead = operations.every((operation) => operation.op === 'get')
    const path = withQuery('/kv/batch', { ...callQuery(options), r: options.r, w: options.w })
    const request = { ...call('POST', path, { ops }), isRead, ...callLimits(options) }
    const results = await this.caller.field<readonly BatchResultJson[]>(request, 'results')
    return results.map(batchResultOf)
  }

  /** Returns one page of the keys of a bucket, in order. A page may be short, or empty, although it has a cursor. */
  async list(bucket: string, options: ListOptions = {}): Promise<ListResult> {
    const { prefix, start, end, reverse, limit, cursor, values, r } = options
    const query = { prefix, start, end, reverse, limit, cursor, values, r, ...callQuery(options) }
    const path = withQuery(`/kv/${segment('bucket', bucket)}`, query)
    const answer = await this.caller.call({ method: 'GET', path, ...callLimits(options) })
    const page = answer.json<PageJson>('keys')
    const result = { keys: page.keys, cursor: page.cursor ?? null }
    return page.items === undefined ? result : { ...result, items: page.items.map(itemOf) }
  }

  /** Yields the keys of a range in order, and fetches the pages as they are needed. */
  async *keys(bucket: string, range: RangeOfKeys = {}): AsyncGenerator<string, void> {
    for await (const { keys } of this.#pages(bucket, range, undefined)) yield* keys
  }

  /** Like `keys`, with the values. */
  async *items(bucket: string, range: RangeOfKeys = {}): AsyncGenerator<ListedItem, void> {
    for await (const { items = [] } of this.#pages(bucket, range, true)) yield* items
  }

  async *#pages(bucket: string, range: RangeOfKeys, values: true | undefined) {
    checkOptions(range)
    let left = range.limit ?? Number.POSITIVE_INFINITY
    for (let cursor: string | null | undefined; cursor !== null && left > 0; ) {
      const limit = Math.min(left, keysPerPage)
      const page: ListResult = await this.list(bucket, { ...range, limit, cursor, values })
      yield page
      left -= page.keys.length
      cursor = page.cursor
    }
  }

  /**
   * Yields a `put` for each present key, then `synced`, then a `put` or `delete` for each key that changes or expires. An
   * event may repeat, and intermediate values may be skipped. If its node fails, the watch continues on another one.
   *
   * Throws AnnealClientError with the code `cursor_expired` if it may have missed a delete, or the bucket was dropped or restored. The
   * caller then discards what it has built from the events, and starts a new watch.
   */
  watch(bucket: string, options: WatchOptions = {}): AsyncGenerator<WatchEvent, void> {
    return watch(this.caller, bucket, options)
  }

  /**
   * Waits until a key has another ETag or no value, and returns it like `get`. If `etag` is null, it waits until the key
   * has a value. Resolves with null if that has not happened after `seconds`.
   */
  async waitForChange(
    bucket: string,
    key: string,
    etag: string | null,
    options: Pick<ReadOptions, 'r' | 'signal'> & { readonly seconds?: number } = {}
  ): Promise<GetResult | null> {
    const { r, signal, seconds = 30 } = options
    const answer = await this.caller.call({
      method: 'GET',
      ...keyTarget(bucket, key, { r, wait: seconds }),
      headers: dataHeaders({ ifNoneMatch: etag === null ? '*' : `"${etag}"` }),
      serverTimeoutMs: seconds * 1000,
      signal,
      isAccepted: (found) => [300, 304].includes(found.status) || found.code() === 'not_found'
    })
    return answer.status === 304 ? null : getResultOf(answer)
  }

  #read(
    method: 'GET' | 'HEAD',
    bucket: string,
    key: string,
    options: RangeOptions,
    range?: string
  ): Promise<Answer> {
    const headers = dataHeaders(options)
    if (range !== undefined) setHeader(headers, 'range', range)
    if (options.ifRange !== undefined) setHeader(headers, 'if-range', `"${options.ifRange}"`)
    const target = keyTarget(bucket, key, {
      ...callQuery(options),
      r: options.r,
      sibling: options.sibling
    })
    const isAccepted = (answer: Answer): boolean =>
      answer.status === 300 || (answer.status === 404 && isMissing(method, answer))
    return this.caller.call({ method, ...target, headers, isAccepted, ...callLimits(options) })
  }
}

const keysPerPage = 1000

function actionCall(
  action: 'increment' | 'touch',
  bucket: string,
  key: string,
  options: IncrementOptions
): Call {
  const query = { ...callQuery(options), by: options.by?.toString(), ttl: options.ttlSeconds }
  const target = keyTarget(bucket, key, query, `/${action}`)
  return { method: 'POST', ...target, headers: dataHeaders(options), ...callLimits(options) }
}

function rangeHeader(range: ByteRange): string {
  const isCount = (count: number, least: number) => Number.isSafeInteger(count) && count >= least
  if ('last' in range) {
    if (isCount(range.last, 1)) return `bytes=-${range.last}`
  } else if (isCount(range.start, 0)) {
    if (range.end === undefined) return `bytes=${range.start}-`
    if (isCount(range.end, range.start + 1)) return `bytes=${range.start}-${range.end - 1}`
  }
  throw AnnealClientError.misused(`${JSON.stringify(range)} is not a range of at least one byte`)
}

function dataHeaders(options: ReadOptions & Conditions): Map<string, string> {
  const headers = new Map<string, string>()
  const { context, ifMatch, ifNoneMatch } = options
  // The text "true" matches no ETag, so `ifNoneMatch: true` would overwrite any value.
  if (typeof ifMatch === 'boolean' || typeof ifNoneMatch === 'boolean')
    throw AnnealClientError.misused("a condition is an ETag or '*', not a boolean")
  const given = { 'causal-context': context, 'if-match': ifMatch, 'if-none-match': ifNoneMatch }
  for (const [name, text] of Object.entries(given)) {
    if (text !== undefined && text !== null) setHeader(headers, name, text)
  }
  return headers
}

function entriesOf(meta: PutOptions['meta']): Iterable<readonly [string, string]> {
  return meta instanceof Map ? meta : Object.entries(meta ?? {})
}

function operationAsJson(operation: BatchOperation): object {
  if (operation.op === 'put') return { ...operation, value: toBase64(bytesOf(operation.value)) }
  if (operation.op === 'increment') return { ...operation, by: operation.by?.toString() }
  if (operation.op !== 'set') return operation
  const siblings = operation.siblings.map((sibling) => ({
    ...sibling,
    revision: undefined,
    value: toBase64(bytesOf(sibling.value)),
    meta: Object.fromEntries(entriesOf(sibling.meta))
  }))
  return { ...operation, siblings }
}
