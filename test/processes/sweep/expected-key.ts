import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Received, type Sent, send } from '../../support/http-request.ts'

/** Each bucket is named after its type. */
export const bucketTypes = ['siblings', 'lww', 'crdt', 'consistent'] as const

const patienceMs = 60_000
const retryMs = 50

/** A key with one client, which therefore knows the answer to every read. */
export class ExpectedKey {
  readonly #type: (typeof bucketTypes)[number]
  readonly #path: string
  /** The value, or the sorted members of the document's set. Empty if the key is deleted. */
  #values: readonly string[] = []
  #revision = 0n

  constructor(type: (typeof bucketTypes)[number], name: string) {
    this.#type = type
    this.#path = `/kv/${type}/${name}`
  }

  /** Reads until the node answers, and asserts the answer. `attempted` is the result of a write with an unknown outcome. */
  async read(url: string, attempted?: readonly string[]): Promise<Received> {
    const answer = await this.#persist(() => this.#send(url, 'GET', {}))
    const found = [...new Set(this.#valuesIn(answer))].sort()
    if (found.join() !== attempted?.join())
      assert.deepEqual({ [this.#path]: found }, { [this.#path]: this.#values })
    return answer
  }

  /** Replaces the value or adds it to the document. Null deletes the key. */
  async write(url: string, value: string | null): Promise<void> {
    const kept = this.#type === 'crdt' ? this.#values : []
    const next = value === null ? [] : [...kept, value].sort()
    const answer = await this.#persist(async (isRetry) => {
      const context = (await this.read(url, isRetry ? next : undefined)).headers['causal-context']
      const headers = context === undefined ? {} : { 'Causal-Context': context }
      if (value === null) return this.#send(url, 'DELETE', { headers })
      if (this.#type !== 'crdt') return this.#send(url, 'PUT', { headers, body: value })
      const body = JSON.stringify({ ops: [{ op: 'add', path: '/members', value }] })
      return this.#send(url, 'PATCH', { headers: { 'Content-Type': 'application/json' }, body })
    })
    assert.ok(answer.status < 300, `${this.#path}: ${answer.text}`)
    this.#values = next
    if (this.#type !== 'consistent' || value === null) return
    const revision = BigInt(answer.headers['x-revision'] ?? 0)
    assert.ok(revision > this.#revision, `${this.#path}: ${revision} follows ${this.#revision}`)
    this.#revision = revision
  }

  #send(url: string, method: string, sent: Sent): Promise<Received | null> {
    return send(url, method, this.#path, sent).catch(() => null)
  }

  /** Repeats a request while the node is away or refuses it. */
  async #persist(request: (isRetry: boolean) => Promise<Received | null>): Promise<Received> {
    const endMs = performance.now() + patienceMs
    for (let isRetry = false; ; isRetry = true) {
      const answer = await request(isRetry)
      if (answer !== null && answer.status < 500) return answer
      assert.ok(performance.now() < endMs, `${this.#path} is not served: ${answer?.text}`)
      await sleep(retryMs)
    }
  }

  #valuesIn({ status, text }: Received): string[] {
    if (status === 404) return []
    if (status === 200) return this.#type === 'crdt' ? JSON.parse(text).members : [text]
    assert.equal(status, 300, `${this.#path}: ${text}`)
    const siblings: { value: string }[] = JSON.parse(text).siblings
    return siblings.map(({ value }) => Buffer.from(value, 'base64').toString())
  }
}
