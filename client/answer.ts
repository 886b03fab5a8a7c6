import { AnnealClientError, parseObject } from './client-error.ts'
import type { HeaderMap, HttpResponse } from './transport.ts'

export const minorityHeader = 'x-minority'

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

  /** Whether the quorum `available` has found no majority for this response. */
  get isMinority(): boolean {
    return this.headers.has(minorityHeader)
  }

  text(): string {
    return new TextDecoder().decode(this.body)
  }

  /** Whether a node says that the key has no value. An unknown route has the status 404 too. */
  isNotFound(): boolean {
    return parseObject(this.text())?.['code'] === 'not_found'
  }

  /** Whether an error is the recorded outcome of a write, which every attempt with its idempotency key gets. */
  hasReceipt(): boolean {
    return parseObject(this.text())?.['receipt'] === true
  }

  /** Parses the body as JSON. Checks only that the named fields exist. */
  json<T>(...fields: readonly (string & keyof T)[]): T {
    const parsed = parseObject(this.text())
    if (parsed !== null && fields.every((field) => field in parsed)) return parsed as T
    throw this.unexpected()
  }

  /** Returns the error for a response that no node would have sent. */
  unexpected(): AnnealClientError {
    return AnnealClientError.unexpected(this.node, this.status, this.text().slice(0, 200))
  }
}
