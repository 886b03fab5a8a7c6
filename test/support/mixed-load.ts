import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'

const types = ['siblings', 'lww', 'crdt', 'consistent'] as const
type BucketType = (typeof types)[number]

interface LoadOptions {
  /** The URLs that clients may use now. A node may be down; its requests then have an unknown outcome. */
  readonly urls: () => readonly string[]
  /** The pause of each of the four clients between two writes. */
  readonly pauseMs?: number
}

const counters = 8
const requestTimeoutMs = 10_000
const checksAtOnce = 16
const readAttemptsMax = 100

/**
 * Writes to a bucket of each type over HTTP while a test disturbs the cluster, and then checks that nothing was lost.
 *
 * The plain buckets get new keys, and every fourth key is deleted again. The others get increments of a few counters. A counter
 * must end between its acknowledged and its attempted increments.
 */
export class MixedLoad {
  readonly #options: LoadOptions
  /** By path: the value, or null after a delete. A key whose last write has an unknown outcome is absent. */
  readonly #values = new Map<string, string | null>()
  readonly #counts = new Map<string, { acknowledged: number; attempted: number }>()
  readonly #acknowledged = { siblings: 0, lww: 0, crdt: 0, consistent: 0 }
  #clients: Promise<void>[] = []
  #isStopped = false
  #requests = 0

  private constructor(options: LoadOptions) {
    this.#options = options
  }

  /** Creates the buckets, each named like its type, and starts the clients. `stop` must be called, whatever happens. */
  static async start(options: LoadOptions): Promise<MixedLoad> {
    const load = new MixedLoad(options)
    for (const type of types) {
      const answer = await load.#send('PUT', `/buckets/${type}`, JSON.stringify({ type }))
      assert.ok(answer?.ok, `the bucket ${type} was not created: ${answer?.text}`)
    }
    load.#clients = types.map((type) => load.#run(type))
    return load
  }

  /** Resolves once each type has had this many further writes acknowledged. Rejects after two minutes. */
  async progress(writes = 10): Promise<void> {
    const before = { ...this.#acknowledged }
    const deadline = performance.now() + 120_000
    for (const type of types) {
      while (this.#acknowledged[type] < before[type] + writes) {
        assert.ok(performance.now() < deadline, `the bucket ${type} takes no writes`)
        await sleep(20)
      }
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#clients)
  }

  /** Stops the clients, and reads every key. Call it when the last change has settled and the hints are delivered. */
  async verify(): Promise<void> {
    await this.stop()
    const values = this.#values.entries()
    const checkValues = async () => {
      for (const [path, value] of values) assert.equal(await this.#read(path), value, path)
    }
    await Promise.all(Array.from({ length: checksAtOnce }, checkValues))
    for (const [path, { acknowledged, attempted }] of this.#counts) {
      const found = JSON.parse((await this.#read(path)) ?? '0')
      const count = Number(found.count ?? found)
      assert.ok(
        count >= acknowledged && count <= attempted,
        `${path} is ${count} after ${acknowledged} acknowledged increments of ${attempted}`
      )
    }
  }

  async #run(type: BucketType): Promise<void> {
    for (let i = 0; !this.#isStopped; i++) {
      const isCounter = type === 'crdt' || type === 'consistent'
      if (await (isCounter ? this.#increment(type, i) : this.#write(type, i)))
        this.#acknowledged[type]++
      await sleep(this.#options.pauseMs ?? 50)
    }
  }

  async #write(type: BucketType, i: number): Promise<boolean> {
    const path = `/kv/${type}/key-${i}`
    const value = JSON.stringify({ type, i })
    const put = await this.#send('PUT', path, value)
    if (!put?.ok) return false
    if (i % 4 !== 3) this.#values.set(path, value)
    else if ((await this.#send('DELETE', path, null, put.context))?.ok) this.#values.set(path, null)
    return true
  }

  async #increment(type: BucketType, i: number): Promise<boolean> {
    const path = `/kv/${type}/counter-${i % counters}`
    const count = this.#counts.get(path) ?? { acknowledged: 0, attempted: 0 }
    this.#counts.set(path, count)
    count.attempted++
    const patch = JSON.stringify({ ops: [{ op: 'increment', path: '/count' }] })
    const answer = await (type === 'crdt'
      ? this.#send('PATCH', path, patch)
      : this.#send('POST', `${path}/increment`))
    if (answer?.ok) count.acknowledged++
    return answer?.ok === true
  }

  /** Resolves with null for a key without a value. It asks all replicas, and retries while they are unavailable. */
  async #read(path: string): Promise<string | null> {
    for (let attempt = 1; ; attempt++) {
      const answer = await this.#send('GET', `${path}?r=all`)
      if (answer !== null && answer.status < 429) return answer.status === 404 ? null : answer.text
      assert.ok(attempt < readAttemptsMax, `${path} cannot be read: ${answer?.text}`)
      await sleep(200)
    }
  }

  /** Asks the nodes in turn. Resolves with null if there is no answer. */
  async #send(
    method: string,
    path: string,
    body: string | null = null,
    context: string | null = null
  ) {
    const urls = this.#options.urls()
    const headers = {
      ...(body !== null && { 'Content-Type': 'application/json' }),
      ...(context !== null && { 'Causal-Context': context })
    }
    try {
      const signal = AbortSignal.timeout(requestTimeoutMs)
      const answer = await fetch(urls[this.#requests++ % urls.length] + path, {
        method,
        body,
        headers,
        signal
      })
      const { ok, status } = answer
      return {
        ok,
        status,
        text: await answer.text(),
        context: answer.headers.get('Causal-Context')
      }
    } catch {
      return null
    }
  }
}
