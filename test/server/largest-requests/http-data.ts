/** The keys that the largest HTTP requests read and write, and the calls that their cases share. */
import assert from 'node:assert/strict'
import {
  batchOperationsMax,
  listLimitMax,
  metaEntriesMax,
  patchOperationsMax
} from '../../../core/limits.ts'
import { bearer, rootToken } from '../../processes/harness/root-token.ts'
import { describe, jsonOf, type Received, send } from '../../support/http-request.ts'

/** The defaults of `limits`. */
export const longestName = 'n'.repeat(1024)
export const largestValue = Buffer.alloc(1024 * 1024)
const siblingsMax = 64
/** The largest batch writes 64,000 siblings, which takes over a minute on a busy machine. */
const answerTimeoutMs = 300_000

/** A listing or a batch reads this many keys at once. */
export const documentKeys = times(32, (i) => `d${i}`)
/** Each of those documents has 8,000 fields. One takes far less time than the probe allows, and all of them take more. */
export const documentLevels = 8
export const meta = Object.fromEntries(times(metaEntriesMax, (i) => [`m${i}`, 'x'.repeat(48)]))
const mostSiblings = times(siblingsMax, (i) => ({ value: btoa(String(i)) }))

export interface BatchResult {
  readonly status: number
  readonly detail?: string
  readonly value?: string
  readonly contentType?: string
}

export function times<T>(length: number, make: (i: number) => T): T[] {
  return Array.from({ length }, (_, i) => make(i))
}

function isPaused(text: string): boolean {
  return text.includes('was overloaded or paused')
}

/** Sends requests with the root token, unless the headers have another. */
export class HttpCaller {
  readonly url: string

  constructor(url: string) {
    this.url = url
  }

  /**
   * `call` is a method and a path. A body that is no buffer is sent as JSON. Fails unless the response has the status. It
   * repeats a write that the node has refused because a busy machine paused it.
   */
  async expect(
    status: number,
    call: string,
    content?: object,
    headers: Record<string, string> = {}
  ): Promise<Received> {
    const [method = '', path = ''] = call.split(' ')
    const body = content && { body: Buffer.isBuffer(content) ? content : JSON.stringify(content) }
    const sent = { ...body, headers: { ...bearer(rootToken), ...headers }, answerTimeoutMs }
    const answer = await send(this.url, method, path, sent)
    if (answer.status === 503 && isPaused(answer.text))
      return this.expect(status, call, content, headers)
    assert.equal(answer.status, status, describe(answer))
    return answer
  }

  /** Fails unless every operation has one of the statuses. */
  async batch(
    statuses: readonly number[],
    ops: readonly object[],
    headers: Record<string, string> = {}
  ): Promise<BatchResult[]> {
    const answer = await this.expect(200, 'POST /kv/batch', { ops }, headers)
    const { results } = jsonOf<{ results: BatchResult[] }>(answer)
    const paused = ops.filter((_, i) => isPaused(results[i]?.detail ?? ''))
    if (paused.length > 0) await this.batch(statuses, paused, headers)
    const other = results.find(
      ({ status, detail = '' }) => !statuses.includes(status) && !isPaused(detail)
    )
    assert.ok(other === undefined, JSON.stringify(other)?.slice(0, 400))
    return results
  }

  /** Reads a stream of events until it has sent `last`, and returns its text. */
  async stream(path: string, last: string): Promise<string> {
    const answer = await fetch(this.url + path, { headers: bearer(rootToken) })
    let text = ''
    for await (const chunk of answer.body ?? []) {
      const tail = text.slice(-last.length) + Buffer.from(chunk).toString()
      text += Buffer.from(chunk).toString()
      if (tail.includes(last)) return text
    }
    return assert.fail(`the stream has ended with ${text.slice(-400)}`)
  }
}

/** The most operations of a patch. Each creates a branch of `levels` fields. */
export function largestPatch(name: string, levels: number): object[] {
  const below = '/'.repeat(levels - 1)
  return times(patchOperationsMax, (i) => ({ op: 'set', path: `/${name}${i}${below}`, value: 0 }))
}

/** Fills `documents`, `siblings` with the most siblings, and `batch` with a full page of the longest keys. */
export async function fillBuckets(http: HttpCaller): Promise<void> {
  await http.expect(200, 'PUT /buckets/documents', { type: 'crdt' })
  await http.expect(200, 'PUT /buckets/drafts', { type: 'crdt' })
  await http.expect(200, 'PUT /buckets/consistent', { type: 'consistent' })
  for (const key of documentKeys)
    await http.expect(200, `PATCH /kv/documents/${key}`, { ops: largestPatch('a', documentLevels) })

  const set = { op: 'set', bucket: 'siblings', siblings: mostSiblings }
  await http.batch(
    [200],
    times(batchOperationsMax, (i) => ({ ...set, key: `k${i}` }))
  )
  const described = mostSiblings.map((sibling) => ({ ...sibling, meta }))
  await http.batch([200], [{ ...set, key: 'meta', siblings: described }])

  for (let from = 0; from < listLimitMax; from += batchOperationsMax) {
    const put = (i: number) => {
      const key = String(from + i).padEnd(longestName.length, 'k')
      return { op: 'put', bucket: 'batch', key, value: '' }
    }
    await http.batch([204], times(batchOperationsMax, put))
  }
}
