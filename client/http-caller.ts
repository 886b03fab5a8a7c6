import { AnnealClientError } from './client-error.ts'
import type { TlsOptions } from './tls.ts'
import { type HeaderMap, type HttpResponse, type Transport, transportFor } from './transport.ts'

export interface Call {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'PATCH' | 'POST' | 'DELETE'
  readonly path: string
  readonly headers?: HeaderMap
  readonly body?: Uint8Array
  /** The time that the server may take. */
  readonly serverTimeoutMs?: number | undefined
  readonly signal?: AbortSignal | undefined
  /** Whether the call is always safe to retry. Default: true for GET and HEAD. */
  readonly isRead?: boolean
  /** Whether the answer has `chunks`. The time limit then ends with the headers. */
  readonly isStream?: boolean
  /** Accepts responses other than 2xx. */
  readonly isAccepted?: (answer: Answer) => boolean
}

/** How much longer than the server's timeout the client waits. */
const graceMs = 5000
const transitMs = 1000
/** The default of the server's `http.defaultTimeoutMs`. */
const serverDefaultMs = 5000
const clientCodes = new Set(['unexplained', 'unexpected_answer'])

/** A response. It is fully received, unless it has `chunks`. */
export class Answer {
  readonly node: string
  readonly status: number
  readonly headers: HeaderMap
  readonly body: Uint8Array
  readonly chunks: HttpResponse['chunks']

  constructor(node: string, { status, headers, body, chunks }: HttpResponse) {
    this.node = node
    this.status = status
    this.headers = headers
    this.body = body
    this.chunks = chunks
  }

  text(): string {
    return new TextDecoder().decode(this.body)
  }

  /** The `code` of a problem+json body, or null. */
  code(): string | null {
    const error = AnnealClientError.fromAnswer(this.node, this.status, this.text())
    return clientCodes.has(error.code) ? null : error.code
  }

  /** Parses the body as JSON. Checks only that the named fields exist. */
  json<T>(...fields: readonly (string & keyof T)[]): T {
    try {
      const parsed: unknown = JSON.parse(this.text())
      if (isObject<T>(parsed) && fields.every((field) => field in parsed)) return parsed
    } catch {
      // The error is thrown below.
    }
    throw AnnealClientError.unexpected(this.node, this.status, this.text().slice(0, 200))
  }
}

function isObject<T>(value: unknown): value is T & object {
  return typeof value === 'object' && value !== null
}

type Authorize = (headers: Map<string, string>) => void
type MoreNodes = () => Promise<readonly string[]>

/** Sends calls to the preferred node and fails over to the others. */
export class HttpCaller {
  #nodes: readonly string[]
  readonly #timeoutMs: number
  readonly #send: Transport
  /** The URL scheme of a node that is given as `host:port`. */
  readonly #scheme: string
  readonly #moreNodes: MoreNodes | undefined
  readonly #authorize: Authorize
  #preferred = 0

  constructor(
    nodes: readonly string[],
    timeoutMs: number,
    authorize: Authorize,
    tls: TlsOptions,
    moreNodes?: MoreNodes
  ) {
    if (nodes.length === 0) throw new TypeError('nodes is empty; pass at least one URL')
    if (!(timeoutMs > 0)) throw new TypeError(`timeoutMs is ${timeoutMs}: it must be above 0`)
    this.#send = transportFor(tls)
    this.#scheme = (tls.ca ?? tls.cert) === undefined ? 'http' : 'https'
    this.#nodes = nodes.map((node) => baseUrl(node, this.#scheme))
    this.#timeoutMs = timeoutMs
    this.#authorize = authorize
    this.#moreNodes = moreNodes
  }

  /** The base URLs, from the preferred one on. */
  get nodes(): readonly string[] {
    return [...this.#nodes.slice(this.#preferred), ...this.#nodes.slice(0, this.#preferred)]
  }

  /** Resolves with the JSON body. Checks only that the named fields exist. */
  async json<T>(call: Call, ...fields: readonly (string & keyof NoInfer<T>)[]): Promise<T> {
    return (await this.call(call)).json<T>(...fields)
  }

  /** Resolves with one field of the JSON body. */
  async field<T>(call: Call, name: string): Promise<T> {
    return (await this.json<Record<string, T>>(call, name))[name] as T
  }

  async call(call: Call): Promise<Answer> {
    const deadlineMs = performance.now() + this.#totalTimeoutMs(call)
    const tried = new Set<string>()
    const untried = () => this.nodes.find((node) => !tried.has(node))
    let refusal: AnnealClientError | null = null
    for (let asked = untried() ?? ''; ; ) {
      tried.add(asked)
      const leftMs = deadlineMs - performance.now()
      try {
        const isLast = untried() === undefined || !isRead(call)
        return await this.#callNode(asked, call, isLast ? leftMs : attemptTimeoutMs(leftMs, call))
      } catch (thrown) {
        if (!(thrown instanceof AnnealClientError)) throw thrown
        thrown.mayBeApplied = !isRead(call) && !wasNotApplied(thrown)
        if (isUnavailable(thrown) && untried() === undefined) await this.#addNodes()
        // Later calls avoid this node, even if this call cannot be retried.
        if (isUnavailable(thrown) || wasAborted(thrown)) this.avoid(asked)
        if (!isUnavailable(thrown) || thrown.mayBeApplied) throw thrown
        if (thrown.code !== 'unreachable') refusal = thrown
        const next = untried()
        // A refusal by a node is more informative than a connection error.
        if (next === undefined || performance.now() >= deadlineMs) throw refusal ?? thrown
        asked = next
      }
    }
  }

  /** Makes later calls prefer another node. */
  avoid(node: string): void {
    if (this.#nodes[this.#preferred] !== node) return
    this.#preferred = (this.#preferred + 1) % this.#nodes.length
  }

  async #addNodes(): Promise<void> {
    const more = ((await this.#moreNodes?.()) ?? []).map((node) => baseUrl(node, this.#scheme))
    this.#nodes = [...this.#nodes, ...more.filter((node) => !this.#nodes.includes(node))]
  }

  async #callNode(node: string, call: Call, timeoutMs: number): Promise<Answer> {
    const answer = await this.#fetch(node, call, timeoutMs)
    const isSuccess = answer.status >= 200 && answer.status < 300
    if (isSuccess || call.isAccepted?.(answer) === true) return answer
    throw AnnealClientError.fromAnswer(node, answer.status, answer.text())
  }

  /**
   * Returns the time limit of a whole call. It outlasts the server's timeout, so that the server's error reaches the
   * caller.
   */
  #totalTimeoutMs({ serverTimeoutMs }: Call): number {
    if (serverTimeoutMs === undefined) return this.#timeoutMs
    return Math.max(this.#timeoutMs, serverTimeoutMs + graceMs)
  }

  async #fetch(node: string, call: Call, timeoutMs: number): Promise<Answer> {
    const { signal } = call
    if (signal?.aborted) throw AnnealClientError.aborted(node, false, signal.reason)
    const headers = new Map(call.headers)
    this.#authorize(headers)
    const limit = AbortSignal.timeout(Math.max(1, Math.ceil(timeoutMs)))
    const attempt = new AbortController()
    const giveUp = () => attempt.abort(limit.reason)
    limit.addEventListener('abort', giveUp)
    const timeout = attempt.signal
    try {
      const response = await this.#send(`${node}${call.path}`, {
        method: call.method,
        headers,
        body: call.body,
        isStream: call.isStream,
        signal: signal === undefined ? timeout : AbortSignal.any([signal, timeout])
      })
      return new Answer(node, response)
    } catch (thrown) {
      if (signal?.aborted) throw AnnealClientError.aborted(node, true, signal.reason)
      throw AnnealClientError.unreachable(node, thrown)
    } finally {
      limit.removeEventListener('abort', giveUp)
    }
  }
}

/**
 * Returns the time limit of one attempt. It leaves time for another node, but lets the server use its whole timeout if
 * that fits.
 */
function attemptTimeoutMs(leftMs: number, { serverTimeoutMs = serverDefaultMs }: Call): number {
  const answeredMs = serverTimeoutMs + transitMs
  return answeredMs < leftMs ? Math.max(leftMs / 2, answeredMs) : leftMs / 2
}

function isRead({ method, isRead }: Call): boolean {
  return isRead ?? (method === 'GET' || method === 'HEAD')
}

function isUnavailable({ code, status }: AnnealClientError): boolean {
  const codes = ['unreachable', 'not_ready', 'overloaded']
  return codes.includes(code) || (code === 'unexplained' && status === 503)
}

/**
 * Whether the caller aborted a request that was already sent. That counts against the node, because callers often use a
 * signal as a shorter timeout.
 */
function wasAborted({ code, sent }: AnnealClientError): boolean {
  return code === 'aborted' && sent
}

/**
 * Whether a failed write certainly had no effect. A bare 503 does not prove that: a proxy may send it after the node
 * has applied the write.
 */
function wasNotApplied({ code, status, sent, problem }: AnnealClientError): boolean {
  if ('applied' in problem) return problem['applied'] === false
  const wasRefused = !clientCodes.has(code) && status >= 400 && status < 500 && status !== 429
  return !sent || wasRefused || code === 'not_ready' || problem['stored'] === false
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
