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
import type { ChangePlan, ChangeRequest, ChangeStep, TopologyStatus } from './topology-types.ts'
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
  /** The time limit of one call, including failover. Default: 10 seconds. A longer `timeoutMs` on a call extends it. */
  readonly timeoutMs?: number
}

/**
 * A client for one cluster. If a node is unavailable, the client tries the next and keeps using it. It resends a write
 * only if the write was certainly not applied.
 *
 * Every method rejects with AnnealClientError.
 */
export class AnnealClient {
  readonly #caller: HttpCaller

  /** Throws TypeError if `nodes` is empty or contains an invalid URL. */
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

  /** Deletes the versions that the context covers, or without a context all versions that a read finds. */
  async delete(bucket: string, key: string, options: DeleteOptions = {}): Promise<WriteResult> {
    const headers = dataHeaders(options)
    const path = dataPath(bucket, key, { ...callQuery(options), w: options.w })
    return written(
      await this.#caller.call({ method: 'DELETE', path, headers, ...callLimits(options) })
    )
  }

  /** Runs many operations in one request. A batch is not atomic: each result has its own status. */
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

  /** Returns one page of the keys of a bucket. This is expensive: the cluster scans all partitions. */
  async list(bucket: string, options: ListOptions = {}): Promise<ListResult> {
    const { signal, ...query } = options
    const path = withQuery(`/kv/${segment('bucket', bucket)}`, query)
    const answer = await this.#caller.call({ method: 'GET', path, signal })
    const page = answer.json<{ readonly keys: readonly string[]; readonly cursor?: string }>('keys')
    return { keys: page.keys, cursor: page.cursor ?? null }
  }

  /** Returns the buckets with non-default properties, sorted by name. */
  async buckets(): Promise<readonly NamedBucket[]> {
    const answer = await this.#caller.call({ method: 'GET', path: '/buckets' })
    return answer.json<{ readonly buckets: readonly NamedBucket[] }>('buckets').buckets
  }

  async bucket(bucket: string): Promise<BucketProperties> {
    return this.#bucket({ method: 'GET', path: `/buckets/${segment('bucket', bucket)}` })
  }

  /** Replaces the properties of a bucket and returns them. Omitted properties revert to their defaults. */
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

  /** Returns the members, the staged steps, the running change and the history. */
  async topology(): Promise<TopologyStatus> {
    const answer = await this.#caller.call({ method: 'GET', path: '/admin/topology' })
    return answer.json<TopologyStatus>('layout', 'members', 'change')
  }

  /** Stages steps of a change of the members, and returns all staged steps. Nothing moves before the commit. */
  async stageChange(request: ChangeRequest): Promise<readonly ChangeStep[]> {
    const path = '/admin/topology/stage'
    const answer = await this.#caller.call({ method: 'POST', path, ...jsonBody(request) })
    return answer.json<{ readonly staged: readonly ChangeStep[] }>('staged').staged
  }

  /** Forgets all staged steps. */
  async discardChange(): Promise<void> {
    await this.#caller.call({ method: 'DELETE', path: '/admin/topology/stage' })
  }

  async planChange(): Promise<ChangePlan> {
    const answer = await this.#caller.call({ method: 'GET', path: '/admin/topology/plan' })
    return answer.json<ChangePlan>('digest', 'changes', 'warnings')
  }

  /**
   * Starts the change that a plan described, and returns the number of its layout. Rejects with `plan_changed` if the
   * digest is outdated, and with `plan_has_warnings` unless `force` accepts them.
   */
  async commitChange(digest: string, options: { force?: boolean } = {}): Promise<number> {
    const body = jsonBody({ digest, force: options.force })
    const answer = await this.#caller.call({
      method: 'POST',
      path: '/admin/topology/commit',
      ...body
    })
    return answer.json<{ readonly layout: number }>('layout').layout
  }

  /** Returns to the members before the running change. Returns the number of the new layout; null if no change runs. */
  async cancelChange(): Promise<number | null> {
    const answer = await this.#caller.call({ method: 'POST', path: '/admin/topology/cancel' })
    return answer.json<{ readonly layout: number | null }>('layout').layout
  }

  /** Starts a repair on the node and returns its id. */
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

  /** Cancels a repair. It writes nothing after this call. */
  async cancelRepair(id: string): Promise<RepairRunStatus> {
    const path = `/admin/repair/${encodeURIComponent(id)}`
    const answer = await this.#caller.call({ method: 'DELETE', path })
    return answer.json<RepairRunStatus>('id', 'state', 'partitions')
  }

  /** Returns the node's repair state, overall and for each partition. */
  async repair(): Promise<RepairStatus> {
    const answer = await this.#caller.call({ method: 'GET', path: '/admin/repair' })
    return answer.json<RepairStatus>('background', 'partitions')
  }

  /** Pauses or resumes the node's background repair. */
  async switchRepair(to: 'pause' | 'resume'): Promise<BackgroundRepair> {
    const answer = await this.#caller.call({ method: 'POST', path: `/admin/repair/${to}` })
    return answer.json<BackgroundRepair>('state')
  }

  /** Returns the node's hint backlog for each target. */
  async hints(): Promise<readonly HintBacklog[]> {
    const answer = await this.#caller.call({ method: 'GET', path: '/admin/hints' })
    return answer.json<readonly HintBacklog[]>('length')
  }

  /** Returns the resurrected versions in the node's quarantine. */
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

  /** Stores a quarantined version again, as a new write. */
  async restoreQuarantined(id: string): Promise<void> {
    const path = `/admin/quarantine/${encodeURIComponent(id)}/restore`
    await this.#caller.call({ method: 'POST', path })
  }

  /** Deletes a version from the node's quarantine. */
  async dropQuarantined(id: string): Promise<void> {
    const path = `/admin/quarantine/${encodeURIComponent(id)}`
    await this.#caller.call({ method: 'DELETE', path })
  }

  /** Returns the versions of a key on every replica, or with `local` on this node only. */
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

/** The largest page that a node returns. */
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
 * Encodes a path segment. `fetch` removes the segments `.` and `..` however they are encoded, so the request would
 * address another resource. A lone surrogate cannot be encoded.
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

/** Distinguishes a missing key from an unknown route. A HEAD response has no body, so a header decides. */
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

/** A node always sends a context for an existing key, so a response without one is an error. */
function contextOf(answer: Answer): string {
  const context = answer.headers.get('causal-context')
  if (context !== null) return context
  throw AnnealClientError.unexpected(answer.node, answer.status, answer.text().slice(0, 200))
}
