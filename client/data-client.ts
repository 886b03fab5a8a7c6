import {
  batchCall,
  callOptions,
  keyCall,
  listCall,
  putCall,
  rangeHeader,
  rangeOptions,
  readCall,
  touchOptions,
  type WaitOptions,
  waitCall,
  waitSecondsMax,
  writeOptions
} from './data-calls.ts'
import { type DeletedKeys, type DeletePrefixOptions, deletePrefix } from './delete-prefix.ts'
import { type AnnealClientOptions, HttpCaller, isUnavailable } from './http-caller.ts'
import { checkArgument, checkOptions, jsonBody, kinds } from './requests.ts'
import {
  type BatchResultJson,
  batchResultOf,
  getResultOf,
  headResultOf,
  listResultOf,
  type PageJson,
  rangeResultOf,
  writeResultOf
} from './results.ts'
import type {
  BatchOperation,
  BatchOptions,
  BatchResult,
  ByteRange,
  DeleteOptions,
  GetResult,
  HeadResult,
  IncrementOptions,
  IncrementResult,
  KeyDetails,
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
  Sibling,
  TouchOptions,
  WriteResult
} from './types.ts'
import {
  type MirrorOptions,
  mirror,
  mirrorOptions,
  type WatchEvent,
  type WatchOptions,
  watch
} from './watch.ts'

const keysPerPage = 1000

/** A client that only reads and writes keys. `AnnealClient` adds updates, locks and the calls for operators. */
export class DataClient {
  protected readonly caller: HttpCaller

  /**
   * Throws TypeError if `nodes` is empty or contains an invalid URL, or the token or a certificate is unusable.
   * Throws AnnealClientError for an unknown option, as every method does.
   */
  constructor(options: AnnealClientOptions) {
    this.caller = new HttpCaller(options)
  }

  /** The base URLs of the given and the learnt nodes, in the order of the next call. A call on a key tries its replicas first. */
  get nodes(): readonly string[] {
    return this.caller.nodes
  }

  /** Reads a key. The `kind` of the result says whether it has one value, siblings, or none. */
  async get(bucket: string, key: string, options: ReadOptions = {}): Promise<GetResult> {
    return getResultOf(await this.caller.call(readCall('GET', bucket, key, options)))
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
    const read = readCall('GET', bucket, key, options)
    read.headers.set('range', rangeHeader(range))
    return rangeResultOf(await this.caller.call(read))
  }

  /** Like `get`, without the values. */
  async head(bucket: string, key: string, options: ReadOptions = {}): Promise<HeadResult> {
    return headResultOf(await this.caller.call(readCall('HEAD', bucket, key, options)))
  }

  /**
   * Stores a value. It replaces the versions that `options.context` covers, and without a context it may become a sibling.
   * The type of a Blob or a File is the default of `contentType`.
   */
  async put(
    bucket: string,
    key: string,
    value: Uint8Array | ArrayBuffer | Blob | string,
    options: PutOptions = {}
  ): Promise<WriteResult> {
    if (!(value instanceof Blob))
      return writeResultOf(await this.caller.call(putCall(bucket, key, value, options)))
    checkArgument('the options', options, kinds.object)
    const contentType = options.contentType ?? (value.type || undefined)
    return this.put(bucket, key, await value.arrayBuffer(), { ...options, contentType })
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
    checkArgument('the operations', ops, kinds.array)
    const patch = keyCall('PATCH', bucket, key, options, [...writeOptions, 'ttlSeconds', 'keepTtl'])
    patch.headers.set('content-type', 'application/json')
    const answer = await this.caller.call({ ...patch, body: jsonBody({ ops }) })
    const document =
      answer.status === 204 ? null : answer.json<NonNullable<PatchResult['document']>>()
    return { ...writeResultOf(answer), document }
  }

  /** Adds to a number of 64 bits in a consistent bucket. One call counts once, even if the client has to repeat it. */
  async increment(
    bucket: string,
    key: string,
    options: IncrementOptions = {}
  ): Promise<IncrementResult> {
    const increment = keyCall('POST', bucket, key, options, [...touchOptions, 'by'], 'increment')
    const answer = await this.caller.call(increment)
    return { ...writeResultOf(answer), value: BigInt(answer.text()) }
  }

  /** Sets the expiry of a key in a consistent bucket. Resolves with null if the key has no value. */
  async touch(
    bucket: string,
    key: string,
    options: TouchOptions = {}
  ): Promise<WriteResult | null> {
    const answer = await this.caller.call({
      ...keyCall('POST', bucket, key, options, touchOptions, 'touch'),
      isAccepted: (answer) => answer.isNotFound()
    })
    return answer.status === 404 ? null : writeResultOf(answer)
  }

  /**
   * Deletes the versions that the context covers, or without a context all versions that a read finds. In an `lww` bucket, it fails
   * with `precondition_failed` if the key was written after the read of the context.
   */
  async delete(bucket: string, key: string, options: DeleteOptions = {}): Promise<WriteResult> {
    return writeResultOf(
      await this.caller.call(keyCall('DELETE', bucket, key, options, writeOptions))
    )
  }

  /**
   * Deletes the keys with a prefix, page by page. It spares a key that is written after it was listed. It repeats a request for
   * 30 seconds after transient errors, and after an error it may be called again. An answer without a majority ends it with
   * `quorum_unavailable`, unless the call itself names the quorum `available`.
   */
  deletePrefix(
    bucket: string,
    prefix: string,
    options: DeletePrefixOptions = {}
  ): Promise<DeletedKeys> {
    return deletePrefix(this, bucket, prefix, options)
  }

  /** Runs many operations in one request. A batch is not atomic: each result has its own status. */
  async batch(
    operations: readonly BatchOperation[],
    options: BatchOptions = {}
  ): Promise<readonly BatchResult[]> {
    const request = batchCall(operations, options)
    const send = async () => {
      const answer = await this.caller.call(request)
      const { results } = answer.json<{ results: readonly BatchResultJson[] }>('results')
      // A node that is cut off answers a batch with 200, and fails its operations.
      if (results.some(isUnavailable)) this.caller.avoid(answer.node)
      if (results.some(({ minority }) => minority)) options.onMinority?.()
      return results.map(batchResultOf)
    }
    const results = await send()
    const isRefused = results[0]?.code === 'quorum_unavailable' && results.every(isUnavailable)
    // The failed node is now avoided, so a batch of reads is sent once more, to another node.
    return request.isSafeToRetry && isRefused ? send() : results
  }

  /** Returns one page of the keys of a bucket, in order. A page may be short, or empty, although it has a cursor. */
  async list(bucket: string, options: ListOptions = {}): Promise<ListResult> {
    const request = listCall(bucket, options)
    return listResultOf(
      await this.caller.json<PageJson>(request, options.details ? 'details' : 'keys')
    )
  }

  /** Yields the keys of a range in order, and fetches the pages as they are needed. */
  async *keys(bucket: string, range: RangeOfKeys = {}): AsyncGenerator<string, void> {
    for await (const { keys } of this.#pages(bucket, range, {})) yield* keys
  }

  /** Like `keys`, with the values. */
  async *items(bucket: string, range: RangeOfKeys = {}): AsyncGenerator<ListedItem, void> {
    for await (const { items = [] } of this.#pages(bucket, range, { values: true })) yield* items
  }

  /** Like `keys`, with what `head` tells about each key. It reads no large value. */
  async *details(bucket: string, range: RangeOfKeys = {}): AsyncGenerator<KeyDetails, void> {
    for await (const { details = [] } of this.#pages(bucket, range, { details: true }))
      yield* details
  }

  /** Yields the pages of a range, until the range or its `limit` ends. */
  async *#pages(
    bucket: string,
    range: RangeOfKeys,
    content: Pick<ListOptions, 'values' | 'details'>
  ): AsyncGenerator<ListResult, void> {
    checkOptions(range, ...rangeOptions, ...callOptions)
    let left = range.limit ?? Infinity
    let cursor: string | undefined
    while (left > 0) {
      const limit = Math.min(left, keysPerPage)
      const page: ListResult = await this.list(bucket, { ...range, ...content, limit, cursor })
      yield page
      if (page.cursor === null) return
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
   * Yields a new map of all keys with their values: once it has them all, and then after each change. It outlasts failed nodes,
   * expired cursors and drops. Each change copies the map, so this suits small sets of keys, such as settings.
   */
  async *mirror(
    bucket: string,
    options: MirrorOptions = {}
  ): AsyncGenerator<Map<string, readonly Sibling[]>, void> {
    checkOptions(options, ...mirrorOptions)
    yield* mirror(
      () => this.watch(bucket, { ...options, values: true }),
      ({ siblings }) => siblings
    )
  }

  /**
   * Waits until a key has another ETag or no value, and returns it like `get`. If `etag` is null, it waits until the key
   * has a value. Resolves with null if that has not happened after `seconds`.
   */
  async waitForChange(
    bucket: string,
    key: string,
    etag: string | null,
    options: WaitOptions = {}
  ): Promise<GetResult | null> {
    checkOptions(options, 'r', 'signal', 'seconds')
    checkArgument('the ETag', etag, kinds.textOrNull)
    for (let left = options.seconds ?? waitSecondsMax; ; left -= waitSecondsMax) {
      const seconds = Math.min(left, waitSecondsMax)
      const answer = await this.caller.call(waitCall(bucket, key, etag, { ...options, seconds }))
      if (answer.status !== 304) return getResultOf(answer)
      if (left <= waitSecondsMax) return null
    }
  }
}
