import { randomFillSync } from 'node:crypto'
import { createHistogram } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { type TlsOptions, tokenFromEnvironment } from '../../client/index.ts'
import { messageOf } from '../../core/errors.ts'
import { Connection } from './connection.ts'
import {
  createKeySources,
  createRandom,
  type KeySelection,
  type KeySource,
  keyName,
  seedOf
} from './keys.ts'
import type { ErrorCounts, Latencies } from './statistics.ts'

const pollMs = 100
/** A client gives up after this many failed attempts in a row, about five seconds. */
const connectAttemptsMax = 50
/** With `waitsWhenOverloaded`, an operation fails after this many refusals, about a minute. */
const refusalsMax = 600
const defaultTimeoutMs = 10_000

/** The credentials for a secured cluster. */
export interface Access {
  readonly token?: string
  readonly tls?: TlsOptions
}

export interface LoadPlan {
  readonly access?: Access
  /** Connections are assigned to these nodes round-robin. */
  readonly urls: readonly string[]
  /**
   * `put` is blind. `update` reads, then writes with the context. `create` is an update that accepts any or no value.
   * `increment` needs a consistent bucket.
   */
  readonly operation: 'put' | 'get' | 'update' | 'create' | 'increment'
  /** This share of the operations are gets instead, drawn at random. Default: none. */
  readonly readShare?: number
  readonly bucket: string
  readonly keys: KeySelection
  readonly valueBytes: number
  /** Otherwise the values of a connection differ in four bytes, and a batch of them compresses. */
  readonly distinctValues?: boolean
  readonly connections: number
  /** The number of this thread's first connection within the whole run. */
  readonly firstConnection?: number
  /** No operation becomes due after this time. Default: no limit. */
  readonly durationMs?: number
  readonly timeoutMs?: number
  /** The rate of all connections together. Default: as fast as the nodes respond. */
  readonly opsPerSecond?: number | undefined
  /** Leaves the connections open for the thread's next run, which then pays for no handshakes. */
  readonly keepsConnections?: boolean
  /** Repeats an operation once through the next node after a 503 or 504. The client would not repeat a put after a 504. */
  readonly triesNextNode?: boolean
  /** Repeats an operation that was refused with 429 or 503. Its latency includes the waiting. */
  readonly waitsWhenOverloaded?: boolean
}

/** Every operation is counted in `sections` or in `errors`. */
export interface LoadResult {
  /** Latencies of successful operations, by the section in which they ended. Empty sections are holes. */
  sections: Latencies[]
  errors: ErrorCounts
  reconnects: number
  /** How often an operation was repeated because of `triesNextNode` or `waitsWhenOverloaded`. */
  retries: number
  /** The time from the first request to the last response. */
  elapsedMs: number
}

/** Controls a running load from any thread, through shared memory. */
export class LoadControl {
  readonly memory: SharedArrayBuffer
  readonly #section: Int32Array
  readonly #finished: Int32Array
  readonly #completed: BigInt64Array

  constructor(memory = new SharedArrayBuffer(16)) {
    this.memory = memory
    this.#section = new Int32Array(memory, 0, 1)
    this.#finished = new Int32Array(memory, 4, 1)
    this.#completed = new BigInt64Array(memory, 8, 1)
  }

  /** The operations that have succeeded so far, on all threads. */
  get completed(): number {
    return Number(Atomics.load(this.#completed, 0))
  }

  countCompleted(): void {
    Atomics.add(this.#completed, 0, 1n)
  }

  get section(): number {
    return Atomics.load(this.#section, 0)
  }

  get isFinished(): boolean {
    return Atomics.load(this.#finished, 0) === 1
  }

  /** Starts the next section and returns its index. */
  mark(): number {
    return Atomics.add(this.#section, 0, 1) + 1
  }

  /** Ends the run once the outstanding operations have completed. */
  finish(): void {
    Atomics.store(this.#finished, 0, 1)
  }
}

interface Client {
  /** Its key in `kept`. */
  readonly name: string
  /** Connects to the client's node, or with `offset` to a later one. */
  readonly connect: (offset?: number) => Connection
  readonly nextKey: KeySource
  readonly random: () => number
  readonly requests: RequestWriter
  connection: Connection
}

/** The connections that earlier runs on this thread have left open, by URL and number. */
const kept = new Map<string, Connection>()

/** Runs a plan on this thread. The clock starts once all connections are open. */
export async function runLoad(plan: LoadPlan, control = new LoadControl()): Promise<LoadResult> {
  const {
    urls,
    keys,
    firstConnection: first = 0,
    connections: count,
    timeoutMs = defaultTimeoutMs
  } = plan
  const clients = createKeySources(keys, { first, count }).map((nextKey, index): Client => {
    const urlAt = (offset: number) => new URL(urls[(first + index + offset) % urls.length] ?? '')
    const url = urlAt(0)
    const seed = seedOf(keys.kind === 'each' ? 0 : keys.seed, first + index)
    const requests = new RequestWriter(
      url.host,
      plan.bucket,
      plan.valueBytes,
      seed,
      plan.access?.token
    )
    const connect = (offset = 0) => new Connection(urlAt(offset), timeoutMs, plan.access?.tls)
    const name = `${url} ${first + index}`
    const connection = kept.get(name) ?? connect()
    kept.delete(name)
    return { name, connect, nextKey, random: createRandom(~seed), requests, connection }
  })
  await Promise.all(clients.map(({ connection }) => connection.ready))
  const run = new LoadRun(plan, control)
  await Promise.all(clients.map((client) => run.drive(client)))
  return run.result
}

class LoadRun {
  readonly result: LoadResult = {
    sections: [],
    errors: {},
    reconnects: 0,
    retries: 0,
    elapsedMs: 0
  }
  readonly #startedAt = performance.now()
  readonly #plan: LoadPlan
  readonly #control: LoadControl
  #scheduled = 0

  constructor(plan: LoadPlan, control: LoadControl) {
    this.#plan = plan
    this.#control = control
  }

  /** Runs one operation after another on the client's connection. */
  async drive(client: Client): Promise<void> {
    const { opsPerSecond, timeoutMs = defaultTimeoutMs } = this.#plan
    for (;;) {
      const dueAt =
        opsPerSecond === undefined
          ? null
          : this.#startedAt + (this.#scheduled++ * 1000) / opsPerSecond
      const waitedUntil = dueAt === null ? null : await this.#untilDue(dueAt)
      if (!client.connection.isOpen) await this.#reconnect(client)
      const startedAt = waitedUntil ?? performance.now()
      // An operation that became due in time still runs. Dropping it would hide a pause at the end of the run.
      const key =
        this.#isOver(dueAt ?? startedAt) || !client.connection.isOpen ? -1 : client.nextKey()
      if (key < 0) break
      try {
        if (this.#isOver() && performance.now() - startedAt > timeoutMs) throw new Error('overdue')
        await this.#attempt(client, key)
        this.#record(performance.now() - startedAt)
      } catch (error) {
        this.#countError(messageOf(error))
      }
      this.result.elapsedMs = performance.now() - this.#startedAt
    }
    if (this.#plan.keepsConnections) kept.set(client.name, client.connection)
    else client.connection.close()
  }

  #attempt(client: Client, key: number): Promise<void> {
    if (this.#plan.triesNextNode) return this.#tryTwice(client, key)
    if (this.#plan.waitsWhenOverloaded) return this.#tryUntilAccepted(client, key)
    return this.#operate(client, key)
  }

  async #tryUntilAccepted(client: Client, key: number): Promise<void> {
    for (let refusals = 0; ; refusals++) {
      try {
        return await this.#operate(client, key)
      } catch (error) {
        if (refusals === refusalsMax || !['429', '503'].includes(messageOf(error))) throw error
      }
      this.result.retries++
      await sleep(pollMs)
      if (!client.connection.isOpen) await this.#reconnect(client)
    }
  }

  async #tryTwice(client: Client, key: number): Promise<void> {
    try {
      return await this.#operate(client, key)
    } catch (error) {
      if (!['503', '504'].includes(messageOf(error))) throw error
    }
    this.result.retries++
    const connection = client.connect(1)
    await connection.ready
    await this.#operate({ ...client, connection }, key).finally(() => connection.close())
  }

  async #operate({ connection, requests, random }: Client, key: number): Promise<void> {
    const { readShare = 0, valueBytes } = this.#plan
    const operation = random() < readShare ? 'get' : this.#plan.operation
    if (operation === 'increment') {
      const { status } = await connection.send(requests.increment(key))
      if (status !== 200) throw new Error(`${status}`)
      return
    }
    let context = ''
    if (operation !== 'put') {
      const read = await connection.send(requests.get(key))
      const mustExist = operation !== 'create'
      if (read.status >= 400 && (mustExist || read.status !== 404))
        throw new Error(`${read.status}`)
      if (mustExist && read.status === 200 && read.bodyBytes !== valueBytes) {
        throw new Error('wrong_length')
      }
      if (operation === 'get') return
      context = read.causalContext()
    }
    if (this.#plan.distinctValues) requests.renewValue()
    const { status } = await connection.send(requests.put(key, context))
    if (status >= 400) throw new Error(`${status}`)
  }

  /**
   * Waits until an operation is due, and returns the time from which latency counts. An overdue operation counts from when it was
   * due; otherwise a server pause would hide the operations that it delayed (coordinated omission).
   */
  async #untilDue(dueAt: number): Promise<number> {
    let now = performance.now()
    if (dueAt <= now) return dueAt
    while (now < dueAt && !this.#isOver()) {
      await sleep(Math.min(Math.ceil(dueAt - now), pollMs))
      now = performance.now()
    }
    return now
  }

  async #reconnect(client: Client): Promise<void> {
    for (let attempt = 0; attempt < connectAttemptsMax; attempt++) {
      this.result.reconnects++
      client.connection = client.connect()
      await client.connection.ready
      if (client.connection.isOpen) return
      this.#countError('connect')
      if (this.#isOver()) return
      await sleep(pollMs)
    }
  }

  #isOver(at = performance.now()): boolean {
    const { durationMs = Number.POSITIVE_INFINITY } = this.#plan
    return this.#control.isFinished || at >= this.#startedAt + durationMs
  }

  #record(latencyMs: number): void {
    const { section } = this.#control
    this.result.sections[section] ??= createHistogram()
    this.result.sections[section].record(Math.max(1, Math.round(latencyMs * 1000)))
    this.#control.countCompleted()
  }

  #countError(name: string): void {
    this.result.errors[name] = (this.result.errors[name] ?? 0) + 1
  }
}

/** Builds the requests of one connection. It reuses its buffers, so a request is valid only until the next call. */
class RequestWriter {
  readonly #get: Buffer
  readonly #put: Buffer
  readonly #increment: Buffer
  readonly #keyAt: number
  readonly #valueAt: number
  #writes = 0

  constructor(host: string, bucket: string, valueBytes: number, seed: number, token?: string) {
    const path = `/kv/${encodeURIComponent(bucket)}/`
    const rest = ` HTTP/1.1\r\nHost: ${host}\r\n${authorization(token)}`
    const target = `${path}${keyName(0)}${rest}`
    const head = `PUT ${target}Content-Type: application/octet-stream\r\nContent-Length: ${valueBytes}\r\n\r\n`
    // LevelDB compresses its blocks, so a value of zeros would cost it almost nothing.
    const random = createRandom(seed)
    const value = new Uint8Array(valueBytes).map(() => random() * 256)
    this.#get = Buffer.from(`GET ${target}\r\n`)
    this.#put = Buffer.concat([Buffer.from(head), value])
    this.#increment = Buffer.from(
      `POST ${path}${keyName(0)}/increment${rest}Content-Length: 0\r\n\r\n`
    )
    this.#keyAt = `GET ${path}`.length
    this.#valueAt = head.length
  }

  get(key: number): Buffer {
    this.#get.write(keyName(key), this.#keyAt, 'latin1')
    return this.#get
  }

  increment(key: number): Buffer {
    // The name of this method is one byte longer than GET and PUT.
    this.#increment.write(keyName(key), this.#keyAt + 1, 'latin1')
    return this.#increment
  }

  /** Replaces the value with new random bytes. */
  renewValue(): void {
    randomFillSync(this.#put, this.#valueAt)
  }

  /** Builds a write. An empty context makes it blind. */
  put(key: number, causalContext: string): Buffer {
    this.#put.write(keyName(key), this.#keyAt, 'latin1')
    // Each value differs from the previous one, so that the server cannot skip the write.
    const stampBytes = Math.min(4, this.#put.length - this.#valueAt)
    this.#writes++
    for (let i = 0; i < stampBytes; i++) this.#put[this.#valueAt + i] = this.#writes >>> (8 * i)
    if (causalContext === '') return this.#put
    return Buffer.concat([
      this.#put.subarray(0, this.#valueAt - '\r\n'.length),
      Buffer.from(`Causal-Context: ${causalContext}\r\n\r\n`, 'latin1'),
      this.#put.subarray(this.#valueAt)
    ])
  }
}

function authorization(token = tokenFromEnvironment()): string {
  if (token === null) return ''
  return `Authorization: Bearer ${typeof token === 'string' ? token : token()}\r\n`
}
