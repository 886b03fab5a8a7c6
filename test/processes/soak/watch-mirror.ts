import { AnnealClient, AnnealClientError } from '../../../client/index.ts'
import { persist, rest } from './journal.ts'
import type { SoakStore } from './stores.ts'
import type { Traffic } from './traffic.ts'

const connectionMs = 30_000

/** Keeps a copy of a bucket from the events of a watch, which moves to another node every half minute. */
export class WatchMirror {
  readonly #store: SoakStore
  readonly #values = new Map<string, string>()
  readonly counts = { connections: 0, events: 0, expiredCursors: 0 }

  constructor(store: SoakStore) {
    this.#store = store
  }

  /** Resolves when `end` aborts. */
  async follow(urls: readonly string[], traffic: Traffic, end: AbortSignal): Promise<void> {
    const clients = urls.map(
      (_, at) =>
        new AnnealClient({ nodes: [...urls.slice(at), ...urls.slice(0, at)], token: traffic.token })
    )
    let since: string | undefined
    while (!end.aborted) {
      const client = clients[this.counts.connections++ % clients.length]
      const connection = new AbortController()
      const timer = setTimeout(() => connection.abort(), connectionMs)
      const options = { values: true, since, signal: AbortSignal.any([end, connection.signal]) }
      try {
        for await (const event of client?.watch(this.#store.bucket, options) ?? []) {
          this.counts.events++
          since = event.cursor
          if (event.type === 'delete') this.#values.delete(event.key)
          if (event.type !== 'put') continue
          const values = event.siblings.map(({ value }) =>
            JSON.parse(Buffer.from(value).toString())
          )
          this.#values.set(event.key, values.join())
        }
      } catch (error) {
        if (error instanceof AnnealClientError && error.code === 'cursor_expired') {
          this.counts.expiredCursors++
          this.#values.clear()
          since = undefined
        }
        await rest(1000, end)
      }
      clearTimeout(timer)
    }
  }

  /** Rejects unless the copy becomes equal to the bucket within five minutes. The writes must have ended. */
  async verify(): Promise<void> {
    const listed = await persist(300, () => this.#store.list(''))
    const unequal = new Set([...listed, ...this.#values.keys()])
    await persist(300, async () => {
      for (const key of unequal) {
        const { values } = await this.#store.get(key)
        if (values.join() === (this.#values.get(key) ?? '')) unequal.delete(key)
      }
      if (unequal.size > 0) throw new Error(`it is wrong about ${[...unequal].slice(0, 10)}`)
    })
  }
}
