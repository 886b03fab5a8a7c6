import { Answer } from './answer.ts'
import type { Call, CallAttempt } from './call.ts'
import { AnnealClientError } from './client-error.ts'
import { firstAttemptOf, IdempotencyKeys, repeatOf } from './idempotency.ts'
import { isBrowser } from './node-modules.ts'
import { NodeTable, type RoutingMode, ringVersionHeader } from './node-table.ts'
import { checkOptions, escapePath } from './requests.ts'
import { SilenceDetector } from './silence-detector.ts'
import { sleep } from './sleep.ts'
import { batchedByTick, type SendAttempt } from './tick-batcher.ts'
import { RequestTimer, TimeLimits } from './time-limit.ts'
import { type TlsOptions, tlsFromEnvironment } from './tls.ts'
import { credentialsFor, type TokenOption, tokenFromEnvironment } from './token.ts'
import { type HeaderMap, type Transport, transportFor } from './transport.ts'

/** The time that a request and its answer are allowed on the network. */
const transitMs = 1000
/** The default of the server's `http.defaultTimeoutMs`. */
const serverDefaultMs = 5000
/** The time limit for checking an avoided address. */
const identifyMs = 2000
/** The errors of a node that may have left the cluster. */
const formerMemberCodes = ['unauthenticated', 'unexpected_answer']
/** After this many refusals a call tries only given nodes, so that a refusal is not multiplied by the number of members. */
const refusalsMax = 3
/** After this many refused idempotency keys a write goes without one, so that a hot key cannot starve it. */
const refusedKeysMax = 2
/** A write is repeated for this long while all nodes refuse it. That outlasts a takeover, but not a lost quorum. */
const takeoverMs = 3000
/** The bounds of the pause before a repeated write goes round the nodes again. */
const roundPauseMsMin = 50
const roundPauseMsMax = 500
/** Bad Gateway, Service Unavailable and Gateway Timeout. */
const unavailableStatuses = [502, 503, 504]

export interface AnnealClientOptions {
  /** Base URLs of one or more nodes of a cluster, such as `http://127.0.0.1:8801`. The first is preferred. */
  readonly nodes: readonly string[]
  /**
   * The time limit of one call, including failover. A longer `timeoutMs` on a call extends it. The default is 10 seconds, plus a
   * second for each 16 KiB that the call sends or receives, up to 30, plus a second for each MiB.
   */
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
   * Whether the client also uses the other members in the region of the first node, and sends a call on a key straight to
   * a replica. With `auto`, the default, it does if members advertise every one of `nodes`, and so never behind a proxy.
   */
  readonly ringAware?: boolean | 'auto' | undefined
  /** Whether the calls of one event-loop tick share requests. Each call keeps its own result. Default: true. */
  readonly autoBatch?: boolean | undefined
}

/** Sends a call to the best node for it, and fails over to the others. */
export class HttpCaller {
  readonly #table: NodeTable
  readonly #silence: SilenceDetector
  readonly #idempotencyKeys = new IdempotencyKeys()
  readonly #limits: TimeLimits
  readonly #send: Transport
  /** The URL scheme of a node that is given as `host:port`. */
  readonly #scheme: 'http' | 'https'
  readonly #moreNodes: AnnealClientOptions['moreNodes']
  readonly #credentials: () => Map<string, string>
  readonly #batcher: SendAttempt | null

  constructor(options: AnnealClientOptions) {
    const {
      nodes,
      timeoutMs,
      token = tokenFromEnvironment(),
      tls = tlsFromEnvironment(),
      moreNodes,
      autoBatch = true
    } = options
    this.#credentials = credentialsFor(token)
    if (!Array.isArray(nodes) || nodes.length === 0)
      throw new TypeError("pass at least one URL, as in { nodes: ['http://127.0.0.1:8801'] }")
    this.#limits = new TimeLimits(timeoutMs)
    checkOptions(
      options,
      'nodes',
      'timeoutMs',
      'token',
      'tls',
      'moreNodes',
      'ringAware',
      'autoBatch'
    )
    checkOptions(tls, 'ca', 'cert', 'key')
    this.#send = transportFor(tls)
    const hasTls = (tls.ca ?? tls.cert) !== undefined
    this.#scheme = hasTls ? 'https' : 'http'
    this.#moreNodes = moreNodes
    const given = nodes.map((node) => baseUrl(node, this.#scheme))
    this.#table = new NodeTable(given, routingModeOf(options), {
      fetchRing: (node) =>
        this.#getInBackground(node, '/ring', this.#credentials(), serverDefaultMs),
      identify: (node) => this.#getInBackground(node, '/readyz?quorum', new Map(), identifyMs)
    })
    this.#silence = new SilenceDetector((node, limitMs) =>
      this.#getInBackground(node, '/livez', new Map(), limitMs)
    )
    this.#batcher = autoBatch ? batchedByTick((attempt) => this.#fetch(attempt)) : null
  }

  /** The base URLs, in the order in which a call without a key tries them. */
  get nodes(): readonly string[] {
    return this.#table.order(null)
  }

  /** Resolves with the JSON body. Checks only that the named fields exist. */
  async json<T>(call: Call, ...fields: readonly (string & keyof NoInfer<T>)[]): Promise<T> {
    return (await this.call(call)).json<T>(...fields)
  }

  /** Resolves with a JSON body that is an array. */
  list<Item>(call: Call): Promise<readonly Item[]> {
    return this.json<readonly Item[]>(call, 'length')
  }

  /** Resolves with one field of the JSON body. */
  async field<T>(call: Call, name: string): Promise<T> {
    return (await this.json<Record<string, T>>(call, name))[name] as T
  }

  /**
   * Sends a call, and resolves with an answer that the call accepts. If the answer comes from a node that is cut off
   * from its peers, it may be outdated, so the call is sent again to the next node.
   */
  async call(call: Call): Promise<Answer> {
    const answer = await this.#failOver(call).catch((thrown: unknown) => {
      if (thrown instanceof AnnealClientError && thrown.minority) call.onMinority?.()
      throw thrown
    })
    if (answer.isMinority) call.onMinority?.()
    if (!answer.headers.has('x-cut-off')) return answer
    this.avoid(answer.node)
    return this.#failOver(call)
  }

  /** Sends a call to one node after another, until one accepts it, the call must not be repeated, or its time is up. */
  async #failOver(original: Call): Promise<Answer> {
    const deadlineMs = performance.now() + this.#limits.ofCall(original)
    const route = new Route(this.#table, original.key)
    let refusedKeys = 0
    for (let call = original; ; call = call.remainder?.() ?? call) {
      const hasKey = call.idempotency === 'supported' && refusedKeys < refusedKeysMax
      const sent = hasKey ? firstAttemptOf(call, this.#idempotencyKeys.next()) : call
      try {
        return await this.#attempt(route, sent, deadlineMs)
      } catch (thrown) {
        if (!(thrown instanceof AnnealClientError)) throw thrown
        thrown.mayBeApplied = !isSafeToRetry(call) && !wasNotApplied(thrown)
        if (hasKey && thrown.code === 'idempotency_key_expired' && !thrown.mayBeApplied) {
          this.#idempotencyKeys.learnTimeFrom(thrown)
          refusedKeys++
          continue
        }
        route.noteFailure(thrown)
        if (hasKey && mayHaveReceipt(thrown))
          return this.#repeat(route, repeatOf(sent), thrown, deadlineMs)
        if (mayWaitFor(thrown, deadlineMs)) await sleep(thrown.retryAfterMs, call.signal)
        else await this.#advanceOrThrow(route, thrown, deadlineMs)
      }
    }
  }

  /**
   * Repeats a write whose first attempt has ended with the error `unknown`, until a node answers with its receipt. An
   * error without a receipt says nothing about the first attempt, so the call then fails with `unknown`.
   */
  async #repeat(
    route: Route,
    call: Call,
    unknown: AnnealClientError,
    callDeadlineMs: number
  ): Promise<Answer> {
    const { repeatUntilMs = 0 } = call
    const deadlineMs = Math.max(callDeadlineMs, repeatUntilMs)
    let error = unknown
    let giveUpAtMs = 0
    for (;;) {
      if (!wasNotApplied(error)) giveUpAtMs = performance.now() + takeoverMs
      if (mayWaitFor(error, deadlineMs)) await sleep(error.retryAfterMs, call.signal)
      else if (!(await this.#avoidIfAtFault(route, error))) throw unknown
      else if (!route.isAtLastNode) route.advance()
      else if (performance.now() < Math.max(giveUpAtMs, repeatUntilMs))
        await route.startNextRound(call.signal)
      else throw unknown
      if (performance.now() >= deadlineMs) throw unknown
      try {
        return await this.#attempt(route, call, deadlineMs)
      } catch (thrown) {
        if (!(thrown instanceof AnnealClientError)) throw unknown
        if (thrown.problem['receipt'] === true) throw thrown
        if (thrown.code === 'aborted') {
          thrown.mayBeApplied = true
          throw thrown
        }
        route.noteFailure(thrown)
        error = thrown
      }
    }
  }

  /** Moves the route to its next node after an error. Throws if no other node can or may get the call. */
  async #advanceOrThrow(route: Route, error: AnnealClientError, deadlineMs: number): Promise<void> {
    const isDueToNode = await this.#avoidIfAtFault(route, error)
    if (!isDueToNode || error.mayBeApplied) throw error
    // A refusal by a node is more informative than a connection error.
    if (route.isAtLastNode || performance.now() >= deadlineMs) throw route.refusal ?? error
    route.advance()
  }

  /** Avoids the route's node if the error may be its fault. Returns whether another node may serve the call. */
  async #avoidIfAtFault(route: Route, error: AnnealClientError): Promise<boolean> {
    if (isUnavailable(error) && route.isAtLastNode) await this.#addNodes()
    // The ring may be outdated, so the node that the user prefers decides whether such an error is final.
    const mayHaveLeft = route.isChoiceOfRing && formerMemberCodes.includes(error.code)
    const isDueToNode = isUnavailable(error) || mayHaveLeft
    // Later calls avoid this node, even if this call cannot be retried.
    // An abort after the request was sent counts too, because callers often use a signal as a shorter timeout.
    if (error.code === 'quorum_unavailable') this.#table.avoidAsCutOff(route.node)
    else if (isDueToNode || (error.code === 'aborted' && error.sent)) this.avoid(route.node)
    return isDueToNode
  }

  /** Makes later calls prefer another node. */
  avoid(node: string): void {
    this.#table.avoid(node)
  }

  /** Appends the nodes that the option `moreNodes` returns. */
  async #addNodes(): Promise<void> {
    const more = (await this.#moreNodes?.()) ?? []
    this.#table.addGiven(more.map((node) => baseUrl(node, this.#scheme)))
  }

  /** Sends a call to the current node of its route. Rejects unless the call accepts the answer. */
  async #attempt(route: Route, call: Call, callDeadlineMs: number): Promise<Answer> {
    const { node } = route
    const leftMs = callDeadlineMs - performance.now()
    const mayTryAnother = isSafeToRetry(call) && !route.isAtLastNode
    const timeoutMs = mayTryAnother ? attemptTimeoutMs(leftMs, call) : leftMs
    // A silent node may only be paused. A write with a key can come back to it, but another call needs a better node.
    const hasKey = call.idempotency === 'first attempt' || call.idempotency === 'repeat'
    const mayLeaveSilentNode = hasKey
      ? route.hasOtherNode
      : (mayTryAnother || call.isAvailableWrite === true) && route.hasAnsweringNodeLeft
    // The calls of a batch share a time limit, which only first attempts have in common.
    const batcher = call.key !== undefined && route.isFirstAttempt ? this.#batcher : null
    const headers = this.#credentials()
    if (call.idempotency === 'first attempt') headers.set('prefer', 'first-attempt')
    const { version } = this.#table
    if (version !== null) headers.set(ringVersionHeader, version)
    const isLastResort = this.#table.isAvoided(node)
    const startMs = performance.now()
    const attempt = {
      node,
      call,
      headers,
      deadlineMs: startMs + timeoutMs,
      mayLeaveSilentNode
    }
    const answer = await (batcher?.(attempt) ?? this.#fetch(attempt))
    // The time of a call that waits for a change says nothing about the network.
    if (call.remainder === undefined) this.#silence.noteRoundTrip(performance.now() - startMs)
    const isSuccess = answer.status >= 200 && answer.status < 300
    if (isSuccess || call.isAccepted?.(answer) === true) {
      if (isLastResort) this.#table.restore(node)
      return answer
    }
    const error = AnnealClientError.fromAnswer(node, answer.status, answer.text())
    error.minority ||= answer.isMinority
    const retryAfterSeconds = Number(answer.headers.get('retry-after'))
    error.retryAfterMs = Number.isNaN(retryAfterSeconds) ? 0 : 1000 * retryAfterSeconds
    throw error
  }

  #getInBackground(
    node: string,
    path: string,
    headers: HeaderMap,
    timeoutMs: number
  ): Promise<Answer> {
    const call: Call = { method: 'GET', path, isBackground: true }
    const deadlineMs = performance.now() + timeoutMs
    return this.#fetch({ node, call, headers, deadlineMs, mayLeaveSilentNode: false })
  }

  /** Makes one HTTP request. Any response is an answer. Errors: `aborted`, `unreachable`. */
  async #fetch({
    node,
    call,
    headers,
    deadlineMs,
    mayLeaveSilentNode
  }: CallAttempt): Promise<Answer> {
    const { signal } = call
    if (signal?.aborted) throw AnnealClientError.aborted(node, false, signal.reason)
    const attempt = new AbortController()
    const giveUp = () => attempt.abort(new DOMException('no answer in time', 'TimeoutError'))
    // The time limit must not abort a stream after its headers, so it is stopped when the request has resolved.
    const timer = new RequestTimer(deadlineMs, giveUp)
    const stopWatching = mayLeaveSilentNode ? this.#silence.watch(node, giveUp) : null
    const timeout = attempt.signal
    try {
      const response = await this.#send(`${node}${escapePath(call.path)}`, {
        method: call.method,
        headers: new Map([...(call.headers ?? []), ...headers]),
        body: call.body,
        isStream: call.isStream,
        isBackground: call.isBackground,
        onLength: (bytes) => {
          timer.addedMs = this.#limits.transferMs(bytes)
        },
        signal: signal === undefined ? timeout : AbortSignal.any([signal, timeout])
      })
      const answer = new Answer(node, response)
      this.#silence.noteAnswer(node)
      this.#table.learnFrom(answer)
      return answer
    } catch (thrown) {
      if (signal?.aborted) throw AnnealClientError.aborted(node, true, signal.reason)
      if (!timer.hasEnded) throw AnnealClientError.unreachable(node, thrown)
      throw AnnealClientError.outOfTime(node, this.#limits.ofCall(call) + timer.addedMs, thrown)
    } finally {
      timer.stop()
      stopWatching?.()
    }
  }
}

/** The way of one call through the table. It follows the table's present order, and tries each node once in a round. */
class Route {
  readonly #table: NodeTable
  readonly #partition: number | null
  /** The given node that was first in the order when the call began. */
  readonly #preferred: string | undefined
  readonly #tried = new Set<string>()
  /** The errors that were not failures to connect. */
  #refusals: AnnealClientError[] = []
  #hasFailed = false
  #pauseMs = roundPauseMsMin
  #node: string

  constructor(table: NodeTable, key: Call['key']) {
    this.#table = table
    this.#partition = key === undefined ? null : table.partitionOf(key.bucket, key.name)
    this.#preferred = table.order(null).find((node) => table.isGiven(node))
    this.#node = this.#takeNext()
  }

  /** The base URL of the node that gets the current attempt. */
  get node(): string {
    return this.#node
  }

  /** The latest error that was not a failure to connect. */
  get refusal(): AnnealClientError | null {
    return this.#refusals.at(-1) ?? null
  }

  get isFirstAttempt(): boolean {
    return !this.#hasFailed
  }

  get isAtLastNode(): boolean {
    return this.#findUntried() === undefined
  }

  get hasAnsweringNodeLeft(): boolean {
    const next = this.#findUntried()
    return next !== undefined && this.#table.isAnswering(next)
  }

  get hasOtherNode(): boolean {
    return this.#tried.size > 1 || !this.isAtLastNode
  }

  /** Whether the ring has led the call past the given node that the client prefers. */
  get isChoiceOfRing(): boolean {
    return this.#preferred !== undefined && !this.#tried.has(this.#preferred)
  }

  noteFailure(error: AnnealClientError): void {
    this.#hasFailed = true
    if (error.code !== 'unreachable') this.#refusals.push(error)
  }

  advance(): void {
    this.#node = this.#takeNext()
  }

  /** Pauses, and then starts again with the node that is the best by then. */
  async startNextRound(signal: AbortSignal | undefined): Promise<void> {
    await sleep(this.#pauseMs * (0.5 + Math.random() / 2), signal)
    this.#pauseMs = Math.min(2 * this.#pauseMs, roundPauseMsMax)
    this.#tried.clear()
    this.#refusals = []
    this.advance()
  }

  #takeNext(): string {
    this.#table.startChecks()
    const node = this.#findUntried()
    if (node === undefined) throw new Error('assertion failed: a route has an untried node')
    this.#tried.add(node)
    return node
  }

  #findUntried(): string | undefined {
    const mayTry = (node: string) =>
      this.#refusals.length < refusalsMax || this.#table.isGiven(node)
    return this.#table.order(this.#partition).find((node) => !this.#tried.has(node) && mayTry(node))
  }
}

function routingModeOf({ ringAware = 'auto' }: AnnealClientOptions): RoutingMode {
  // A web page usually cannot reach the members at their own addresses.
  if (ringAware === 'auto') return isBrowser ? 'never' : 'auto'
  return ringAware ? 'always' : 'never'
}

/**
 * Returns the time limit of one attempt. It is half of the time that is left, so that another node can be tried. It
 * is longer if the server's own timeout needs more and still fits.
 */
function attemptTimeoutMs(leftMs: number, { serverTimeoutMs = serverDefaultMs }: Call): number {
  const answeredMs = serverTimeoutMs + transitMs
  const halfMs = leftMs / 2
  return answeredMs < leftMs ? Math.max(halfMs, answeredMs) : halfMs
}

/** Whether the node has refused a call because of its token's rate limit, and the call has time to wait and try again. */
function mayWaitFor(
  { status, retryAfterMs, mayBeApplied }: AnnealClientError,
  deadlineMs: number
): boolean {
  const hasTime = performance.now() + retryAfterMs + transitMs < deadlineMs
  return status === 429 && retryAfterMs > 0 && !mayBeApplied && hasTime
}

function isSafeToRetry({ method, isSafeToRetry }: Call): boolean {
  return isSafeToRetry ?? (method === 'GET' || method === 'HEAD')
}

/**
 * Whether another node may be able to serve the call. A node that is cut off cannot tell that from a failure of its peers,
 * so a missed quorum counts. So does the error page of a proxy.
 */
export function isUnavailable({ code, status }: { code?: string; status: number }): boolean {
  return (
    code === 'unreachable' || (unavailableStatuses.includes(status) && code !== 'bucket_dropped')
  )
}

/**
 * Whether a failed write certainly had no effect. A bare 503 does not prove that: a proxy may send it after the node
 * has applied the write.
 */
function wasNotApplied(error: AnnealClientError): boolean {
  const { code, status, sent, problem } = error
  if ('applied' in problem) return problem['applied'] === false
  const wasRefused = isFromNode(error) && status >= 400 && status < 500 && status !== 429
  return !sent || wasRefused || code === 'not_ready' || problem['stored'] === false
}

/**
 * Whether a write has an unknown outcome that a repeat may find out. Only the errors of a consistent bucket have the
 * field `applied`, so any other error of a node shows a bucket that keeps no receipts.
 */
function mayHaveReceipt(error: AnnealClientError): boolean {
  return (
    error.mayBeApplied && isUnavailable(error) && (!isFromNode(error) || 'applied' in error.problem)
  )
}

function isFromNode({ code }: AnnealClientError): boolean {
  return !['unreachable', 'unexplained', 'unexpected_answer'].includes(code)
}

/** Normalizes a URL or `host:port`. Throws TypeError unless it is an HTTP or HTTPS URL. */
function baseUrl(node: string, scheme: string): string {
  const text = node.includes('://') ? node : `${scheme}://${node}`
  const url = URL.canParse(text) ? new URL(text) : null
  // A bare port would parse as an address: 8802 is 0.0.34.98.
  const isNumber = /^[0-9]+$/.test(node)
  if (url === null || isNumber || !/^https?:$/.test(url.protocol)) {
    throw new TypeError(
      `${JSON.stringify(node)} is not the URL of a node, such as http://127.0.0.1:8801`
    )
  }
  return `${url.origin}${url.pathname}`.replace(/\/$/, '')
}
