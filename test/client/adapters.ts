/** Gives the clients of both languages one interface. It uses the names of the Python client. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { type TestContext, test } from 'node:test'
import {
  AnnealClient,
  AnnealClientError,
  hasCode,
  type Lock,
  type WatchEvent
} from '../../client/index.ts'

// biome-ignore lint/suspicious/noExplicitAny: The arguments and results are JSON that the scenarios check.
type Json = any

/** Calls a method. Bytes are text with one character each, and an error is `{ error, mayBeApplied, message }`. */
export type Ask = (method: string, args?: Json[], options?: Json) => Promise<Json>

/** Declares a test for the TypeScript client, and one for each Python client. */
export function testEveryClient(
  title: string,
  run: (t: TestContext, ask: Ask) => Promise<void>
): void {
  const python = join(import.meta.dirname, '../../node_modules/.cache/python-client/bin/python')
  for (const flavour of ['TypeScript', 'blocking', 'asyncio']) {
    const isPython = flavour !== 'TypeScript'
    const skip = isPython && !existsSync(python) && 'NOT TRIED: run test/client/python/check.sh'
    test(`the ${flavour} client ${title}`, { skip }, (t) => {
      const { ask, stop } = isPython ? pythonAdapter(python, flavour) : typescriptAdapter()
      t.after(stop)
      return run(t, ask)
    })
  }
}

export function pythonAdapter(python: string, flavour: string): { ask: Ask; stop(): void } {
  const args = ['-B', join(import.meta.dirname, 'python/adapter.py'), flavour]
  const child = spawn(python, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  child.stdin.on('error', () => {})
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  const ask: Ask = async (method, args = [], options = {}) => {
    child.stdin.write(`${JSON.stringify([method, args, options])}\n`)
    const { done, value } = await lines.next()
    if (done) throw new Error(`the adapter ended during ${method}`)
    return JSON.parse(value)
  }
  return { ask, stop: () => child.kill('SIGKILL') }
}

export function typescriptAdapter(): { ask: Ask; stop(): void } {
  const stopped = new AbortController()
  let client: AnnealClient
  let events: AsyncGenerator<WatchEvent, void>
  let lock: Lock
  let cancel: () => Promise<unknown>
  const answer: Ask = async (method, args = [], given = {}) => {
    const [bucket, key, third, fourth] = args
    const { ttl, if_match, if_none_match, auto_renew, ...same } = given
    const renamed = { ifMatch: if_match, ifNoneMatch: if_none_match, autoRenew: auto_renew }
    const options = { ...same, ...renamed, ttlSeconds: ttl }
    const methods: Record<string, () => unknown> = {
      connect() {
        const tls = given.ca_file ? { ca: readFileSync(given.ca_file, 'utf8') } : {}
        const timeoutMs = (given.timeout ?? 60) * 1000
        client = new AnnealClient({ nodes: args, timeoutMs, token: given.token, tls })
      },
      nodes: () => client.nodes,
      start_get() {
        const controller = new AbortController()
        const ended = client.get(bucket, key, { signal: controller.signal }).catch(() => null)
        cancel = () => {
          controller.abort()
          return ended
        }
        return true
      },
      cancel: () => cancel(),
      watch() {
        events = client.watch(bucket, { ...options, values: true, signal: stopped.signal })
      },
      async next() {
        const { value: event } = await events.next()
        const value = event?.type === 'put' ? event.siblings[0]?.value : undefined
        return { ...(event as WatchEvent), kind: event?.type, value }
      },
      async lock() {
        const taken = await client.lock(bucket, key, options).catch((thrown) => {
          if (hasCode(thrown, 'lock_held')) return null
          throw thrown
        })
        lock = taken ?? lock
        return taken?.token
      },
      start_lock() {
        const controller = new AbortController()
        const taking = client.lock(bucket, key, { ...options, signal: controller.signal })
        cancel = () => {
          controller.abort()
          return taking
        }
        return true
      },
      is_held: () => !lock.signal.aborted,
      wait_until_lost: () => lock.signal.aborted || once(lock.signal, 'abort').then(() => true),
      renew: () => lock.renew(),
      release: () => lock.release(),
      get: () => client.get(bucket, key, options),
      head: () => client.head(bucket, key),
      get_range: () => client.getRange(bucket, key, { start: third, end: fourth }),
      wait_for_change: () => client.waitForChange(bucket, key, third, { seconds: given.wait }),
      put: () => client.put(bucket, key, Buffer.from(third, 'latin1'), options),
      delete: () => client.delete(bucket, key, options),
      touch: () => client.touch(bucket, key, options),
      increment: () => client.increment(bucket, key, { ...options, by: third }),
      append: () =>
        client.update(
          bucket,
          key,
          (values) =>
            `${values
              .map((v) => v.text())
              .sort()
              .join('')}${third}`
        ),
      patch: () => client.patch(bucket, key, third.map(patchOperationOf), options),
      async batch() {
        const results = await client.batch(
          args.map(([op, bucket, key, value]) => ({ op, bucket, key, value }))
        )
        return results.map((result) => {
          if (result.status === 404) return { kind: 'missing' }
          return result.status >= 400 ? { error: result.code } : result
        })
      },
      keys: () => collect(client.keys(bucket, options)),
      async items() {
        const items = await collect(client.items(bucket, options))
        return items.map(({ key, siblings }) => ({ key, value: siblings[0].value }))
      },
      details: () => collect(client.details(bucket, options)),
      async delete_prefix() {
        const progress: object[] = []
        const total = await client.deletePrefix(bucket, key, {
          onProgress: (one) => progress.push(one)
        })
        return [...progress, total]
      },
      set_bucket: () => client.setBucket(bucket, given),
      get_bucket: () => client.bucket(bucket),
      drop_bucket: () => client.dropBucket(bucket)
    }
    const call = methods[method]
    if (call === undefined) throw new Error(`the adapter has no method ${method}`)
    return plain(await call())
  }
  const ask: Ask = (...call) =>
    answer(...call).catch((error) => {
      if (!(error instanceof AnnealClientError)) throw error
      return { error: error.code, mayBeApplied: error.mayBeApplied, message: error.message }
    })
  return { ask, stop: () => stopped.abort() }
}

function patchOperationOf([op, names, argument]: [string, string[], unknown]): object {
  const path = names.map((name) => `/${name.replaceAll('~', '~0').replaceAll('/', '~1')}`).join('')
  return op === 'increment' ? { op, path, by: argument } : { op, path, value: argument }
}

function plain(result: unknown): unknown {
  if (result instanceof Uint8Array) return Buffer.from(result).toString('latin1')
  if (result instanceof Map) return Object.fromEntries(result)
  if (Array.isArray(result)) return result.map(plain)
  if (typeof result === 'bigint') return String(result)
  if (typeof result !== 'object' || result === null) return result ?? null
  return Object.fromEntries(Object.entries(result).map(([name, value]) => [name, plain(value)]))
}

async function collect<T>(iterable: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = []
  for await (const item of iterable) items.push(item)
  return items
}
