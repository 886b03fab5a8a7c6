import { describe, jsonOf, keyPath, type Received, send } from '../../../support/http-request.ts'
import type { ServerProcess } from '../../harness/server-process.ts'
import type { Findings } from '../findings.ts'

/** Values are positive integers, and 0 stands for an absent key. */
export interface Call {
  /** `create` has `If-None-Match: *`, and `swap` has `If-Match`. */
  readonly kind: 'get' | 'put' | 'create' | 'swap' | 'delete' | 'increment'
  /** The new value, or the amount of an increment. */
  readonly argument?: number
  /** The revision that a swap expects. */
  readonly expected?: string
}

interface Result {
  /** `refused` is a 412. `failed` is any other error that has certainly changed nothing. */
  readonly outcome: 'ok' | 'refused' | 'failed' | 'unknown'
  /** What a get or an increment has returned. */
  readonly value?: number
  readonly revision?: string
}

export interface Operation extends Call, Result {
  readonly node: string
  /** Microseconds on the monotonic clock of this process. */
  readonly callUs: number
  readonly returnUs: number
}

export const bucket = 'consistent'
const timeoutMs = 3000
const methods = {
  get: 'GET',
  put: 'PUT',
  create: 'PUT',
  swap: 'PUT',
  delete: 'DELETE',
  increment: 'POST'
}

/** Sends requests for consistent keys, and records the history of each key. It never retries. */
export class RecordedClient {
  /** Failed requests are left out, so one that has taken effect makes its history illegal. */
  readonly histories = new Map<string, Operation[]>()
  readonly counts = { ok: 0, refused: 0, failed: 0, unknown: 0 }
  /** The longest time without an acknowledged write. */
  longestGapMs = 0
  readonly #findings: Findings
  #acknowledgedMs = performance.now()

  constructor(findings: Findings) {
    this.#findings = findings
  }

  /** Waits even for a frozen node, whose late answer is the most likely to be stale. */
  async call(node: ServerProcess, key: string, call: Call): Promise<Result> {
    const callUs = Math.floor(performance.now() * 1000)
    const result = await request(node, key, call).then(
      (received) => this.#resultOf(call, received),
      ({ code }): Result => ({
        outcome: code === 'ECONNREFUSED' || call.kind === 'get' ? 'failed' : 'unknown'
      })
    )
    const nowMs = performance.now()
    this.counts[result.outcome]++
    if (result.outcome === 'failed') return result
    const history = this.histories.get(key) ?? []
    this.histories.set(key, history)
    history.push({ ...call, ...result, node: node.id, callUs, returnUs: Math.ceil(nowMs * 1000) })
    if (result.outcome === 'ok' && call.kind !== 'get') {
      this.#findings.acknowledged++
      this.longestGapMs = Math.max(this.longestGapMs, nowMs - this.#acknowledgedMs)
      this.#acknowledgedMs = nowMs
    }
    return result
  }

  #resultOf({ kind }: Call, received: Received): Result {
    const { status, headers, text } = received
    if (status === 200 || status === 204)
      return { outcome: 'ok', value: Number(text), revision: headers['x-revision'] ?? '0' }
    if (status === 404 && kind === 'get') return { outcome: 'ok', value: 0 }
    if (status === 412) return { outcome: 'refused' }
    if (status !== 503 && status !== 504)
      this.#findings.surprise(`a ${kind} got ${describe(received)}`)
    const { applied, code } = jsonOf(received)
    // A node that is not ready may not know the type of the bucket, and then does not say `applied`.
    return {
      outcome: kind === 'get' || applied === false || code === 'not_ready' ? 'failed' : 'unknown'
    }
  }
}

function request(
  { url }: ServerProcess,
  key: string,
  { kind, argument, expected }: Call
): Promise<Received> {
  const action = kind === 'increment' ? `/increment?by=${argument}&` : '?'
  const headers = {
    ...(kind === 'create' && { 'If-None-Match': '*' }),
    ...(kind === 'swap' && { 'If-Match': `"${expected}"` })
  }
  const sent = methods[kind] === 'PUT' ? { headers, body: String(argument) } : {}
  return send(url, methods[kind], `${keyPath(bucket, key)}${action}timeout=${timeoutMs}`, sent)
}
