import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from 'undici'
import type { TlsOptions, TokenOption } from '../../client/index.ts'
import { codeOf, messageOf } from '../../core/errors.ts'
import { failedExit } from '../common/exit.ts'
import { keyName } from './keys.ts'

/** A request fails if the node stays silent for this long. */
export const loadTimeoutMs = 10_000
/** The pause after a network error. Without it, attempts to reach a dead node would take all the CPU time. */
const reconnectMs = 100

/** The nodes and the bucket that receive a load. */
export interface LoadTarget {
  /** The connections are spread evenly over these nodes. */
  readonly urls: readonly string[]
  readonly connections: number
  readonly bucket: string
  readonly valueBytes: number
  readonly token?: TokenOption
  readonly tls?: TlsOptions
}

/**
 * `put` is a blind write. `update` reads the key and then writes with the causal context of the read. `upsert` is an
 * update that also accepts a missing key. `increment` needs a consistent bucket.
 */
export type LoadOperation = 'get' | 'put' | 'update' | 'upsert' | 'increment'

/** An HTTP connection that performs one operation at a time. */
export class LoadConnection {
  readonly #url: string
  readonly #target: LoadTarget
  readonly #client: Client

  constructor(url: string, target: LoadTarget) {
    this.#url = url
    this.#target = target
    this.#client = new Client(new URL(url).origin, {
      connect: { ...target.tls },
      headersTimeout: loadTimeoutMs,
      bodyTimeout: loadTimeoutMs
    })
  }

  /** Connects before the load starts, so that no latency includes a handshake. */
  async open(): Promise<void> {
    await this.#send('GET', '/readyz').catch((thrown) => {
      throw failedExit(`${this.#url} cannot be reached: ${messageOf(thrown)}`)
    })
  }

  close(): Promise<void> {
    return this.#client.destroy()
  }

  /** Returns null on success. Otherwise it returns the cause: an HTTP status, `wrong_length` or a network error code. */
  async perform(operation: LoadOperation, key: number): Promise<string | null> {
    const path = `/kv/${encodeURIComponent(this.#target.bucket)}/${keyName(key)}`
    try {
      if (operation === 'put') return await this.#put(path)
      if (operation === 'increment') return (await this.#send('POST', `${path}/increment`)).failure
      const { status, failure, bodyBytes, causalContext } = await this.#send('GET', path)
      const isUpsert = operation === 'upsert'
      if (failure !== null && !(isUpsert && status === 404)) return failure
      if (!isUpsert && status === 200 && bodyBytes !== this.#target.valueBytes)
        return 'wrong_length'
      return operation === 'get' ? null : await this.#put(path, causalContext)
    } catch (thrown) {
      await sleep(reconnectMs)
      return codeOf(thrown) || messageOf(thrown)
    }
  }

  async #put(path: string, causalContext?: string): Promise<string | null> {
    const headers = { 'content-type': 'application/octet-stream', 'causal-context': causalContext }
    // LevelDB compresses its blocks, so a repeated value would cost it almost nothing.
    const value = randomBytes(this.#target.valueBytes)
    return (await this.#send('PUT', path, headers, value)).failure
  }

  async #send(method: string, path: string, headers = {}, body: Buffer | null = null) {
    const { token = null } = this.#target
    const secret = typeof token === 'function' ? token() : token
    const response = await this.#client.request({
      method,
      path: new URL(this.#url + path).pathname,
      headers: secret === null ? headers : { ...headers, authorization: `Bearer ${secret}` },
      body
    })
    return {
      status: response.statusCode,
      failure: response.statusCode < 400 ? null : String(response.statusCode),
      causalContext: response.headers['causal-context']?.toString(),
      bodyBytes: (await response.body.bytes()).length
    }
  }
}

/** Opens the connections of a target, runs `work` on them, and closes them. */
export async function withLoadConnections<T>(
  target: LoadTarget,
  work: (connections: readonly LoadConnection[]) => Promise<T>
): Promise<T> {
  const { urls } = target
  const connections = Array.from(
    { length: target.connections },
    (_, index) => new LoadConnection(urls[index % urls.length] ?? '', target)
  )
  try {
    await Promise.all(connections.map((connection) => connection.open()))
    return await work(connections)
  } finally {
    await Promise.all(connections.map((connection) => connection.close()))
  }
}
