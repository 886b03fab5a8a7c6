import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import type { TestContext } from 'node:test'

/** Returns true if it has handled the data request. `count` numbers those requests from 1. */
export type Intercept = (
  request: IncomingMessage,
  response: ServerResponse,
  count: number
) => boolean

/** Serves the routes that benchmarks use from memory, and counts the requests. */
export class StubServer {
  readonly calls = new Map<string, number>()
  /** The connections that have carried data requests. */
  readonly sockets = new Set<Socket>()
  readonly values = new Map<string, Buffer>()
  readonly buckets = new Map<string, object>()
  intercept: Intercept = () => false
  #dataCalls = 0
  readonly #server: Server = createServer(
    (request, response) => void this.#serve(request, response)
  )

  async listen(port = 0): Promise<void> {
    await once(this.#server.listen(port, '127.0.0.1'), 'listening')
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}`
  }

  count(method: string): number {
    return this.calls.get(method) ?? 0
  }

  async close(): Promise<void> {
    const closed = once(this.#server.close(), 'close')
    this.#server.closeAllConnections()
    await closed
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = await readBody(request)
    if (body === null) return
    const path = request.url ?? ''
    if (path === '/readyz') response.end('ok')
    else if (path.startsWith('/buckets/')) this.#serveBucket(request, response, path, body)
    else this.#serveData(request, response, path, body)
  }

  #serveBucket(
    request: IncomingMessage,
    response: ServerResponse,
    path: string,
    body: Buffer
  ): void {
    if (request.method === 'PATCH') this.buckets.set(path, JSON.parse(body.toString()))
    const defaults = { type: 'siblings', ttl: null, r: null, w: null }
    response.end(JSON.stringify({ ...defaults, ...this.buckets.get(path) }))
  }

  #serveData(request: IncomingMessage, response: ServerResponse, path: string, body: Buffer): void {
    const method = `${request.method}`
    this.calls.set(method, this.count(method) + 1)
    this.sockets.add(request.socket)
    this.#dataCalls++
    if (this.intercept(request, response, this.#dataCalls)) return
    const stored = this.values.get(path)
    if (method === 'PUT') {
      this.values.set(path, body)
      response.writeHead(204, { 'causal-context': 'written' }).end()
    } else if (stored === undefined) {
      response.writeHead(404, { 'content-length': 0 }).end()
    } else {
      const headers = { 'content-length': stored.length, 'causal-context': `context-of-${path}` }
      response.writeHead(200, headers).end(stored)
    }
  }
}

/** Starts a stub that closes at the end of the test. */
export async function startStub(t: TestContext): Promise<StubServer> {
  const stub = new StubServer()
  await stub.listen()
  t.after(() => stub.close())
  return stub
}

/** Returns null if the client disconnects. */
async function readBody(request: IncomingMessage): Promise<Buffer | null> {
  const pieces: Buffer[] = []
  try {
    for await (const piece of request) pieces.push(piece)
  } catch {
    return null
  }
  return Buffer.concat(pieces)
}
