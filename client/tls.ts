/** PEM texts for HTTPS in Node.js. A browser uses its own authorities and certificates instead. */
export interface TlsOptions {
  /** The authorities to trust, instead of the public ones. */
  readonly ca?: string | undefined
  /** A client certificate, for nodes with `http.tls.clientAuth`. */
  readonly cert?: string | undefined
  readonly key?: string | undefined
}

export interface FetchOptions {
  readonly method?: string
  readonly headers?: Headers
  readonly body?: Uint8Array<ArrayBuffer> | null
  readonly signal?: AbortSignal
}

/** The part of `fetch` that the client uses. It neither follows redirects nor caches. */
export type Fetch = (url: string, options?: FetchOptions) => Promise<Response>

// The package has no dependencies and must load in a browser, so it names what it needs of Node.js itself.
interface NodeProcess {
  readonly env?: Readonly<Record<string, string | undefined>>
  getBuiltinModule?<Name extends keyof NodeModules>(name: Name): NodeModules[Name]
}

interface NodeModules {
  'node:fs': { readFileSync(path: string, encoding: 'utf8'): string }
  'node:stream': { Readable: { toWeb(stream: Incoming): ReadableStream<Uint8Array> } }
  'node:tls': { createSecureContext(options: TlsOptions): object }
  'node:https': {
    Agent: new (options: object) => object
    request(url: string, options: object, onResponse: (response: Incoming) => void): Outgoing
  }
}

interface Incoming {
  readonly statusCode: number
  readonly headersDistinct: Readonly<Record<string, readonly string[]>>
  resume(): void
}

interface Outgoing {
  on(event: 'error', listener: (error: Error) => void): Outgoing
  end(body?: Uint8Array): void
}

const nodeProcess: NodeProcess | undefined = Reflect.get(globalThis, 'process')
const idleConnectionMs = 30_000
const statusesWithoutBody = new Set([204, 205, 304])

/** Reads the files that ANNEAL_CACERT, ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY name. Throws TypeError if it cannot. */
export function tlsFromEnvironment(env = nodeProcess?.env ?? {}): TlsOptions {
  const read = (variable: string): string | undefined => {
    const path = env[variable]
    if (!path) return undefined
    // The error of reading it would quote the text, which may be a key.
    if (path.includes('-----')) throw new TypeError(`${variable} takes a path, not PEM text`)
    const { readFileSync } = nodeModule('node:fs')
    return explained(`${variable} cannot be read`, () => readFileSync(path, 'utf8'))
  }
  return {
    ca: read('ANNEAL_CACERT'),
    cert: read('ANNEAL_CLIENT_CERT'),
    key: read('ANNEAL_CLIENT_KEY')
  }
}

/** Returns a `fetch` that uses these certificates. Throws TypeError if they are unusable. */
export function fetchWith(tls: TlsOptions): Fetch {
  const { ca, cert, key } = tls
  if (ca === undefined && cert === undefined && key === undefined) return plainFetch
  if (ca?.includes('-----END CERTIFICATE-----') === false) {
    throw new TypeError('the CA (ANNEAL_CACERT or tls.ca) has no certificate in PEM format')
  }
  const pair =
    'the client certificate and its key (ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY, or tls)'
  if (!cert !== !key) throw new TypeError(`${pair} are needed together`)
  const { createSecureContext } = nodeModule('node:tls')
  const secureContext = explained(`${pair} cannot be used`, () => createSecureContext(tls))
  const { Agent } = nodeModule('node:https')
  const agent = new Agent({ secureContext, keepAlive: true, timeout: idleConnectionMs })
  return (url, options = {}) =>
    url.startsWith('https:') ? httpsFetch(agent, url, options) : plainFetch(url, options)
}

function plainFetch(url: string, options: FetchOptions = {}): Promise<Response> {
  // A browser must never answer a read from its cache.
  return fetch(url, { ...options, redirect: 'manual', cache: 'no-store' })
}

/** The `fetch` of Node.js takes certificates only through a package that Node.js does not expose. */
async function httpsFetch(agent: object, url: string, options: FetchOptions): Promise<Response> {
  const { method = 'GET', body, signal } = options
  const headers: Record<string, string> = body ? { 'content-length': `${body.length}` } : {}
  options.headers?.forEach((value, name) => {
    headers[name] = value
  })
  const incoming = await new Promise<Incoming>((resolve, reject) => {
    const fail = (error: Error) => {
      // If the request was already queued, Node.js reports an answer without TLS as a failed write.
      const isPlain = /wrong version number|packet length too long/.test(error.message)
      const cause = isPlain ? Object.assign(error, { code: 'ERR_SSL_WRONG_VERSION_NUMBER' }) : error
      reject(signal?.aborted ? signal.reason : new TypeError('fetch failed', { cause }))
    }
    nodeModule('node:https')
      .request(url, { agent, method, headers, signal }, resolve)
      .on('error', fail)
      .end(body ?? undefined)
  })
  const { statusCode: status, headersDistinct } = incoming
  const received = Object.entries(headersDistinct).map(([name, all]) => [name, all.join(', ')])
  const init = { status, headers: Object.fromEntries(received) }
  if (!statusesWithoutBody.has(status)) {
    return new Response(nodeModule('node:stream').Readable.toWeb(incoming), init)
  }
  incoming.resume()
  return new Response(null, init)
}

function nodeModule<Name extends keyof NodeModules>(name: Name): NodeModules[Name] {
  const found = nodeProcess?.getBuiltinModule?.(name)
  if (found !== undefined) return found
  throw new TypeError('own certificates need Node.js 20.16, 22.3 or later; a browser uses its own')
}

function explained<T>(problem: string, attempt: () => T): T {
  try {
    return attempt()
  } catch (cause) {
    throw new TypeError(`${problem}: ${cause instanceof Error ? cause.message : cause}`, { cause })
  }
}
