import { hasNodeModules, type IncomingResponse, nodeModule } from './node-modules.ts'
import { agentFor, type TlsOptions } from './tls.ts'

/** Headers by their lower-case names. A value has one character for each byte. */
export type HeaderMap = ReadonlyMap<string, string>

interface HttpRequest {
  readonly method?: string
  readonly headers?: HeaderMap
  readonly body?: Uint8Array | undefined
  readonly signal?: AbortSignal
  /** Whether a 200 response returns its `chunks` instead of a `body`. */
  readonly isStream?: boolean | undefined
  /** Whether the process may exit while the request is open. */
  readonly isBackground?: boolean | undefined
  /** Is called with the announced length of the response's body, before that is read. */
  readonly onLength?: (bytes: number) => void
}

export interface HttpResponse {
  readonly status: number
  readonly headers: HeaderMap
  readonly body: Uint8Array
  readonly chunks?: AsyncIterable<Uint8Array> | undefined
}

/** Sends a request and reads the whole response. It neither follows redirects nor caches, and rejects like `fetch`. */
export type Transport = (url: string, request?: HttpRequest) => Promise<HttpResponse>

/**
 * Returns the transport for this platform. In Node.js it uses the HTTP modules, because `fetch` there takes no
 * certificates and needs a tenth of a second to load. Throws TypeError if the certificates are unusable.
 */
export function transportFor(tls: TlsOptions): Transport {
  const agent = agentFor(tls)
  if (!hasNodeModules) return sendWithFetch
  return (url, request = {}) =>
    sendWithNode(url, request, agent).catch((error: Error) => {
      // If the request was already queued, Node.js reports an answer without TLS as a failed write.
      const isPlain = /wrong version number|packet length too long/.test(error.message)
      const cause = isPlain ? Object.assign(error, { code: 'ERR_SSL_WRONG_VERSION_NUMBER' }) : error
      throw request.signal?.aborted
        ? request.signal.reason
        : new TypeError('no response', { cause })
    })
}

async function sendWithFetch(url: string, request: HttpRequest = {}): Promise<HttpResponse> {
  const { body, headers = [] } = request
  const response = await fetch(url, {
    ...request,
    headers: [...headers],
    body: body === undefined ? null : Uint8Array.from(body),
    redirect: 'manual',
    // A browser must never answer a read from its cache.
    cache: 'no-store'
  })
  const head = { status: response.status, headers: new Map(response.headers) }
  request.onLength?.(Number(head.headers.get('content-length') ?? 0))
  if (request.isStream && head.status === 200 && response.body !== null) {
    return { ...head, body: new Uint8Array(), chunks: chunksOf(response.body) }
  }
  return { ...head, body: new Uint8Array(await response.arrayBuffer()) }
}

/** Not every browser can iterate over a stream. */
async function* chunksOf(stream: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
  const reader = stream.getReader()
  for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value
}

async function sendWithNode(url: string, request: HttpRequest, httpsAgent: object | undefined) {
  const { method = 'GET', headers = [], body, signal } = request
  const isSecure = url.startsWith('https:')
  const agent = isSecure ? httpsAgent : undefined
  const options = { method, headers: Object.fromEntries(headers), signal, agent }
  const incoming = await new Promise<IncomingResponse>((resolve, reject) =>
    nodeModule(isSecure ? 'node:https' : 'node:http')
      .request(url, options, resolve)
      .on('socket', (socket) => {
        if (request.isBackground) socket.unref()
      })
      .on('error', reject)
      .end(body)
  )
  const received = Object.entries(incoming.headersDistinct)
  request.onLength?.(Number(incoming.headersDistinct['content-length']?.[0] ?? 0))
  const isStream = request.isStream && incoming.statusCode === 200
  return {
    status: incoming.statusCode,
    headers: new Map(received.map(([name, all]) => [name, all.join(', ')])),
    body: isStream ? new Uint8Array() : await readAll(incoming),
    chunks: isStream ? incoming : undefined
  }
}

async function readAll(incoming: IncomingResponse): Promise<Uint8Array> {
  const chunks: Uint8Array[] = []
  for await (const chunk of incoming) chunks.push(chunk)
  const bytes = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const chunk of chunks) {
    bytes.set(chunk, at)
    at += chunk.length
  }
  return bytes
}
