import assert from 'node:assert/strict'
import { Agent, request } from 'node:http'
import { bearer, rootToken } from '../processes/harness/root-token.ts'

export interface Sent {
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: string | Buffer
  /** Without Content-Length. */
  readonly chunked?: boolean
  /** How long the server may be silent. The default is a minute. */
  readonly answerTimeoutMs?: number
}

export interface Received {
  readonly status: number
  /** By their names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  readonly body: Buffer
  readonly text: string
}

const usualAnswerTimeoutMs = 60_000
const agent = new Agent({ keepAlive: true, maxSockets: 64 })

/** Sends one request without normalising its path. Rejects if the server is silent for too long. */
export function send(
  url: string,
  method: string,
  path: string,
  { headers = {}, body, chunked = false, answerTimeoutMs = usualAnswerTimeoutMs }: Sent = {}
): Promise<Received> {
  const { hostname, port } = new URL(url)
  // With a string body, Node.js would encode the headers as UTF-8 too.
  const bytes = body === undefined ? undefined : Buffer.from(body)
  const length = bytes === undefined || chunked ? {} : { 'Content-Length': bytes.length }
  return new Promise((resolve, reject) => {
    const options = { hostname, port, method, path, agent, headers: { ...headers, ...length } }
    const outgoing = request(options, (incoming) => {
      const chunks: Buffer[] = []
      incoming.on('data', (chunk: Buffer) => chunks.push(chunk))
      incoming.on('error', reject)
      incoming.on('end', () => {
        const whole = Buffer.concat(chunks)
        const received = Object.entries(incoming.headers).map(
          ([name, value]) => [name, String(value)] as const
        )
        resolve({
          status: incoming.statusCode ?? 0,
          headers: Object.fromEntries(received),
          body: whole,
          text: whole.toString()
        })
      })
    })
    outgoing.setTimeout(answerTimeoutMs, () =>
      outgoing.destroy(
        new Error(`${method} ${path.slice(0, 100)}: no answer in ${answerTimeoutMs} ms`)
      )
    )
    // A server that refuses a request may close the connection during the upload.
    outgoing.on('error', reject)
    if (chunked && bytes !== undefined) outgoing.write(bytes)
    outgoing.end(chunked ? undefined : bytes)
  })
}

/** As `send`, with JSON in the body. */
export function sendJson(
  url: string,
  method: string,
  path: string,
  value: unknown
): Promise<Received> {
  const headers = { 'Content-Type': 'application/json' }
  return send(url, method, path, { headers, body: JSON.stringify(value) })
}

export function keyPath(bucket: string, key: string): string {
  return `/kv/${encodeURIComponent(bucket)}/${encodeURIComponent(key)}`
}

/** Parses the body. The type is not checked. */
export function jsonOf<T = Readonly<Record<string, unknown>>>(received: Received): T {
  return JSON.parse(received.text)
}

export function contextOf(received: Received): string {
  return received.headers['causal-context'] ?? ''
}

/** The headers that carry a context. */
export function withContext(received: Received): Readonly<Record<string, string>> {
  return { 'Causal-Context': contextOf(received) }
}

export interface SiblingSeen {
  readonly value: string
  readonly contentType: string
  readonly etag: string
  readonly meta: Readonly<Record<string, string>>
}

/** The sorted values of a 200, 300 or 404 response. Throws for any other status. */
export function valuesOf(received: Received): readonly string[] {
  if (received.status === 200) return [received.text]
  if (received.status === 404) return []
  if (received.status !== 300) throw new Error(`no answer of a read: ${describe(received)}`)
  const { siblings } = jsonOf<{ siblings: SiblingSeen[] }>(received)
  return siblings.map(({ value }) => Buffer.from(value, 'base64').toString()).sort()
}

/** Follows the cursors, and returns all keys and the number of pages. */
export async function listAll(
  url: string,
  bucket: string,
  query = ''
): Promise<[string[], number]> {
  const keys: string[] = []
  let cursor: string | null = ''
  let pages = 0
  while (cursor !== null) {
    const answer: Received = await send(url, 'GET', `/kv/${bucket}?${query}&cursor=${cursor}`)
    assert.equal(answer.status, 200, describe(answer))
    const page = jsonOf<{ keys: string[]; cursor: string | null }>(answer)
    keys.push(...page.keys)
    cursor = page.cursor
    assert.ok(++pages < 1000, 'the listing ends')
  }
  return [keys, pages]
}

/** For messages of failing tests. */
export function describe({ status, headers, text }: Received): string {
  return `${status} ${JSON.stringify(headers)} ${text.slice(0, 400)}`
}

/** The value of `anneal_http_bytes_in_flight`. */
export async function heldBytes(url: string): Promise<number> {
  const { text } = await send(url, 'GET', '/metrics', { headers: bearer(rootToken) })
  return Number(/^anneal_http_bytes_in_flight (\d+)$/m.exec(text)?.[1])
}
