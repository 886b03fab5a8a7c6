import type {
  BackgroundRepair,
  ClusterStatus,
  HintBacklog,
  KeyStatus,
  QuarantineEntry,
  RepairOptions,
  RepairRunStatus,
  RepairStatus,
  RingStatus,
  TreeStatus
} from './admin-types.ts'
import { AnnealClientError } from './client-error.ts'
import { type Answer, type Call, HttpCaller } from './http-caller.ts'
import type {
  BatchOperation,
  BatchResult,
  BucketProperties,
  CallOptions,
  Conditions,
  DeleteOptions,
  GetResult,
  HeadResult,
  ListOptions,
  ListResult,
  MissingResult,
  NamedBucket,
  PutOptions,
  ReadOptions,
  WriteResult
} from './types.ts'
import {
  asHeader,
  bytesOf,
  etagOf,
  expiryOf,
  type SiblingJson,
  setHeader,
  siblingOf,
  siblingsOf,
  toBase64,
  valueInfo
} from './values.ts'

export interface AnnealClientOptions {
  /** Base URLs of one or more nodes of a cluster, such as `http://127.0.0.1:8801`. The first is preferred. */
  readonly nodes: readonly string[]
  /**
   * How long one call may take in all, in milliseconds; 10 seconds unless given. A call that gives the server time of its
   * own is waited for until a little after that, should it be later.
   */
  readonly timeoutMs?: number
}

/**
 * A client over `fetch`. Where a node cannot be reached or is not ready, the next one is asked, a write only when it
 * certainly was not taken; and later calls begin with that one.
 *
 * Errors: every method rejects with AnnealClientError.
 */
export class AnnealClient {
  readonly #caller: HttpCaller

  /** Errors: TypeError where there is no node, or one of them is no URL. */
  constructor(options: AnnealClientOptions) {
    this.#caller = new HttpCaller(options.nodes, options.timeoutMs ?? 10_000)
  }

  async get(bucket: string, key: string, options: ReadOptions = {}): Promise<GetResult> {
    const answer = await this.#read('GET', bucket, key, options)
    if (answer.status === 404) return missing(answer)
    const context = contextOf(answer)
    if (answer.status === 300) return { kind: 'siblings', siblings: siblingsOf(answer), context }
    return { kind: 'value', value: answer.body, context, ...valueInfo(answer.headers) }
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
    const meta = options.meta instanceof Map ? options.meta : Object.entries(options.meta ?? {})
    for (const [name, text] of meta) setHeader(headers, `x-meta-${name}`, asHeader(text))
    const path = dataPath(bucket, key, {
      ...callQuery(options),
      w: options.w,
      ttl: options.ttlSeconds
    })
    const body = bytesOf(value)
    return written(
      await this.#caller.call({ method: 'PUT', path, headers, body, ...callLimits(options) })
    )
  }

  /** With a context only what it covers is deleted; without one, everything that a read finds. */
  async delete(bucket: string, key: string, options: DeleteOptions = {}): Promise<WriteResult> {
    const headers = dataHeaders(options)
    const path = dataPath(bucket, key, { ...callQuery(options), w: options.w })
    return written(
      await this.#caller.call({ method: 'DELETE', path, headers, ...callLimits(options) })
    )
  }

  /** Many operations in one request; not atomic, each has a status of its own. */
  async batch(
    operations: readonly BatchOperation[],
    options: CallOptions = {}
  ): Promise<readonly BatchResult[]> {
    const ops = operations.map((operation) =>
      operation.op === 'put'
        ? { ...operation, value: toBase64(bytesOf(operation.value)) }
        : operation
    )
    const isRead = operations.every((operation) => operation.op === 'get')
    const path = withQuery('/kv/batch', callQuery(options))
    const call = {
      method: 'POST',
      path,
      ...jsonBody({ ops }),
      isRead,
      ...callLimits(options)
    } as const
    const answer = await this.#caller.call(call)
    const { results } = answer.json<{ readonly results: readonly BatchResultJson[] }>('results')
    return results.map(batchResultOf)
  }

  /** One page of the keys of a bucket. Costly for the cluster: it walks over all partitions. */
  async list(bucket: string, options: ListOptions = {}): Promise<ListResult> {
    const { signal, ...query } = options
    const path = withQuery(`/kv/${segment('bucket', bucket)}`, query)
    const answer = await this.#caller.call({ method: 'GET', path, signal })
    const page = answer.json<{ readonly keys: readonly string[]; readonly cursor?: string }>('keys')
    return { keys: page.keys, cursor: page.cursor ?? null }
  }

  /** The buckets that have properties of their own, by name. */
  async buckets(): Promise<readonly NamedBucket[]> {
    const answer = await this.#caller.call({ method: 'GET', path: '/buckets' })
    return answer.json<{ readonly buckets: readonly NamedBucket[] }>('buckets').buckets
  }

  async bucket(bucket: string): Promise<BucketProperties> {
    return this.#bucket({ method: 'GET', path: `/buckets/${segment('bucket', bucket)}` })
  }

  /** Sets all properties of a bucket: those that are not given are the defaults again. Answers with what holds now. */
  async setBucket(
    bucket: string,
    properties: Partial<BucketProperties>
  ): Promise<BucketProperties> {
    const path = `/buckets/${segment('bucket', bucket)}`
    return this.#bucket({ method: 'PUT', path, ...jsonBody(properties) })
  }

  async status(): Promise<ClusterStatus> {
    const answer = await this.#caller.call({ method: 'GET', path: '/admin/status' })
    return answer.json<ClusterStatus>('node', 'cluster')
  }

  async ring(): Promise<RingStatus> {
    const answer = await this.#caller.call({ method: 'GET', path: '/admin/ring' })
    return answer.json<RingStatus>('epoch', 'partitions')
  }

  /** Begins a repair on the node asked; answers its id. */
  async startRepair(options: RepairOptions = {}): Promise<string> {
    const answer = await this.#caller.call({
      method: 'POST',
      path: '/admin/repair',
      ...jsonBody(options)
    })
    return answer.json<{ readonly id: string }>('id').id
  }

  async repairRun(id: string): Promise<RepairRunStatus> {
    const path = `/admin/repair/${encodeURIComponent(id)}`
    const answer = await this.#caller.call({ method: 'GET', path })
    return answer.json<RepairRunStatus>('id', 'state', 'partitions')
  }

  /** Nothing is written on its behalf any more. */
  async cancelRepair(id: string): Promise<RepairRunStatus> {
    const path = `/admin/repair/${encodeURIComponent(id)}`
    const answer = await this.#caller.call({ method: 'DELETE', path })
    return answer.json<RepairRunStatus>('id', 'state', 'partitions')
  }

  /** Background repair of the node asked, and what is known of each partition. */
  async repair(): Promise<RepairStatus> {
    const answer = await this.#caller.call({ method: 'GET', path: '/admin/repair' })
    return answer.json<RepairStatus>('background', 'partitions')
  }

  /** Pauses or resumes the background repair of the node asked. */
  async switchRepair(to: 'pause' | 'resume'): Promise<BackgroundRepair> {
    const answer = await this.#caller.call({ method: 'POST', path: `/admin/repair/${to}` })
    return answer.json<BackgroundRepair>('state')
  }

  /** What waits at the node asked for nodes that could not be reached. */
  async hints(): Promise<readonly HintBacklog[]> {
    const answer = await this.#caller.call({ method: 'GET', path: '/admin/hints' })
    return answer.json<readonly HintBacklog[]>('length')
  }

  /** Versions that the node asked has set aside because they came up again after they were done away with. */
  async quarantine(): Promise<readonly QuarantineEntry[]> {
    const entries: QuarantineEntry[] = []
    for (;;) {
      const page = { limit: quarantinePage, after: entries.at(-1)?.id }
      const path = withQuery('/admin/quarantine', page)
      const answer = await this.#caller.call({ method: 'GET', path })
      const found = answer.json<readonly QuarantineEntry[]>('length')
      entries.push(...found)
      if (found.length < quarantinePage) return entries
    }
  }

  /** Lets a version that the node asked has set aside live again, as a new write. */
  async restoreQuarantined(id: string): Promise<void> {
    const path = `/admin/quarantine/${encodeURIComponent(id)}/restore`
    await this.#caller.call({ method: 'POST', path })
  }

  /** Deletes a version that the node asked has set aside. */
  async dropQuarantined(id: string): Promise<void> {
    const path = `/admin/quarantine/${encodeURIComponent(id)}`
    await this.#caller.call({ method: 'DELETE', path })
  }

  /** What every replica holds for a key; with `local` only what the node asked holds. */
  async key(bucket: string, key: string, options: { local?: boolean } = {}): Promise<KeyStatus> {
    const segments = `/admin/keys/${segment('bucket', bucket)}/${segment('key', key)}`
    const path = withQuery(segments, { local: options.local })
    const answer = await this.#caller.call({ method: 'GET', path })
    return answer.json<KeyStatus>('partition', 'replicas')
  }

  /** Returns the node's Merkle trees. `verify` recomputes them from all rows first, so pass a long `timeoutMs` with it. */
  async trees(
    options: Omit<CallOptions, 'sloppy'> & { verify?: boolean } = {}
  ): Promise<readonly TreeStatus[]> {
    const path = withQuery('/admin/trees', { verify: options.verify })
    const answer = await this.#caller.call({ method: 'GET', path, ...callLimits(options) })
    return answer.json<readonly TreeStatus[]>('length')
  }

  async #bucket(call: Call): Promise<BucketProperties> {
    const answer = await this.#caller.call(call)
    const { conflict, ttl, r, w } = answer.json<BucketProperties>('conflict', 'ttl', 'r', 'w')
    return { conflict, ttl, r, w }
  }

  #read(
    method: 'GET' | 'HEAD',
    bucket: string,
    key: string,
    options: ReadOptions
  ): Promise<Answer> {
    const headers = dataHeaders(options)
    const path = dataPath(bucket, key, { ...callQuery(options), r: options.r })
    const isAccepted = (answer: Answer): boolean =>
      answer.status === 300 || (answer.status === 404 && isMissing(method, answer))
    return this.#caller.call({ method, path, headers, isAccepted, ...callLimits(options) })
  }
}

/** Entries that a node shows at a time, at the most. */
const quarantinePage = 1000

type Query = Readonly<Record<string, string | number | boolean | undefined>>

function callQuery(options: CallOptions): Query {
  return { sloppy: options.sloppy, timeout: options.timeoutMs }
}

function callLimits({ timeoutMs, signal }: CallOptions): Pick<Call, 'serverTimeoutMs' | 'signal'> {
  return { serverTimeoutMs: timeoutMs, signal }
}

function jsonBody(document: object): Pick<Call, 'headers' | 'body'> {
  const headers = new Headers({ 'content-type': 'application/json' })
  return { headers, body: bytesOf(JSON.stringify(document)) }
}

function withQuery(path: string, query: Query): string {
  const parameters = new URLSearchParams()
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined) parameters.set(name, String(value))
  }
  return parameters.size === 0 ? path : `${path}?${parameters}`
}

function dataPath(bucket: string, key: string, query: Query): string {
  return withQuery(`/kv/${segment('bucket', bucket)}/${segment('key', key)}`, query)
}

/**
 * The URLs of `fetch` have no segments `.` and `..`, however they are encoded: they are taken away before the request
 * is sent, which would then be about something else. Half a surrogate pair cannot be encoded at all.
 */
function segment(what: 'bucket' | 'key', text: string): string {
  if (text === '.' || text === '..' || !text.isWellFormed())
    throw AnnealClientError.unaddressable(what, text)
  return encodeURIComponent(text)
}

function dataHeaders(options: ReadOptions & Conditions): Headers {
  const headers = new Headers()
  const { context, ifMatch, ifNoneMatch } = options
  const given = { 'causal-context': context, 'if-match': ifMatch, 'if-none-match': ifNoneMatch }
  for (const [name, text] of Object.entries(given)) {
    if (text !== undefined && text !== null) setHeader(headers, name, text)
  }
  return headers
}

/** A 404 is an answer where it speaks of the key; one that speaks of the route is a mistake. HEAD has no body to tell, but a count. */
function isMissing(method: 'GET' | 'HEAD', answer: Answer): boolean {
  return method === 'HEAD' ? answer.headers.has('x-replicas') : answer.code() === 'not_found'
}

function missing(answer: Answer): MissingResult {
  const context = answer.headers.get('causal-context')
  return { kind: 'missing', deleted: answer.headers.get('x-deleted') === 'true', context }
}

interface BatchResultJson extends Partial<SiblingJson> {
  readonly status: number
  readonly siblings?: readonly SiblingJson[]
}

function batchResultOf({ value, meta, siblings, ...result }: BatchResultJson): BatchResult {
  if (value !== undefined) return { ...result, ...siblingOf({ ...result, value, meta }) }
  if (siblings !== undefined) return { ...result, siblings: siblings.map(siblingOf) }
  return result
}

function written(answer: Answer): WriteResult {
  const { headers } = answer
  return { context: contextOf(answer), etag: etagOf(headers), expires: expiryOf(headers) }
}

/** Every answer about a key that was written has one: what has none did not come from a node. */
function contextOf(answer: Answer): string {
  const context = answer.headers.get('causal-context')
  if (context !== null) return context
  throw AnnealClientError.unexpected(answer.node, answer.status, answer.text().slice(0, 200))
}
