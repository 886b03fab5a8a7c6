import { rootToken } from '../harness/root-token.ts'
import { CheckedKeys } from './checked-keys.ts'
import { persist, rest, type SoakJournal } from './journal.ts'
import type { SoakCluster } from './soak-cluster.ts'
import { httpStore, redisStore, soakBucketTypes } from './stores.ts'
import { Traffic } from './traffic.ts'
import { WatchMirror } from './watch-mirror.ts'

const operationsAtOnceMax = 256
const failuresNotedMax = 300

/** All clients of the long run. */
export class SoakLoad {
  readonly traffic: Traffic
  readonly keys: ReadonlyMap<string, CheckedKeys>
  readonly mirrors: ReadonlyMap<string, WatchMirror>
  /** How often the tenant with a quota and a rate got each status. */
  readonly tenantStatuses: Record<number, number> = {}
  readonly #nodes: SoakCluster['nodes']
  readonly #journal: SoakJournal
  #failures = 0

  constructor({ nodes }: SoakCluster, journal: SoakJournal) {
    this.#nodes = nodes
    this.#journal = journal
    this.traffic = new Traffic(nodes)
    const stores = soakBucketTypes.map((type) => httpStore(this.traffic, type))
    const all = [...stores, redisStore(this.traffic)]
    this.keys = new Map(all.map((store) => [store.bucket, new CheckedKeys(store, journal)]))
    const watched = stores.filter(({ bucket }) => bucket === 'lww' || bucket === 'consistent')
    this.mirrors = new Map(watched.map((store) => [store.bucket, new WatchMirror(store)]))
  }

  /** Creates the buckets and the token of the clients. */
  async prepare(): Promise<void> {
    for (const type of soakBucketTypes) {
      await persist(600, () => this.#admin('PUT', `/buckets/${type}`, { type }))
    }
    this.traffic.token = await persist(600, () => this.#createToken({}))
    await persist(600, () => this.traffic.redis('GET', 'first'))
    this.traffic.takeTimes()
  }

  /** Starts `rate` operations a second. Resolves when `end` has aborted and all operations have finished. */
  async run(rate: number, end: AbortSignal): Promise<void> {
    const running = new Set<Promise<unknown>>()
    const others = [this.#runTenant(end), this.#searchReturned(end)]
    let dueMs = performance.now()
    while (!end.aborted) {
      for (const keys of this.keys.values()) {
        // After a stall, the load makes up for a second at most.
        dueMs = Math.max(dueMs + 1000 / rate, performance.now() - 1000)
        if (dueMs > performance.now()) await rest(dueMs - performance.now(), end)
        if (running.size >= operationsAtOnceMax) await Promise.race(running)
        const step: Promise<unknown> = keys
          .step()
          .catch(this.#noteFailure)
          .finally(() => running.delete(step))
        running.add(step)
      }
    }
    await Promise.all([...running, ...others])
  }

  async #searchReturned(end: AbortSignal): Promise<void> {
    while (!end.aborted) {
      for (const keys of this.keys.values()) {
        await rest(12_000, end)
        if (!end.aborted) await keys.findReturned().catch(this.#noteFailure)
      }
    }
  }

  /** Sends bursts above the tenant's rate. Its keys expire, so it keeps reaching its quota and falling below it. */
  async #runTenant(end: AbortSignal): Promise<void> {
    let token: string | undefined
    for (let burst = 0; !end.aborted; burst++) {
      try {
        if (token === undefined) {
          await this.#admin('PUT', '/buckets/tenant', { ttl: 60, maxKeys: 10 })
          token = await this.#createToken({ buckets: ['tenant'], requestsPerSecond: 2 })
        }
        const options = { token, node: this.traffic.nextNode(), json: burst }
        const put = async (_: unknown, at: number) => {
          const path = `/kv/tenant/${burst}-${at}`
          const { status } = await this.traffic.http('PUT', path, options, [429, 507])
          this.tenantStatuses[status] = (this.tenantStatuses[status] ?? 0) + 1
        }
        await Promise.all(Array.from({ length: 8 }, put))
      } catch (error) {
        this.#noteFailure(error)
      }
      await rest(5000, end)
    }
  }

  /** Each attempt has a new name, because a failed one may have created its token. */
  async #createToken(limits: object): Promise<string> {
    const json = { name: `soak-${Date.now()}`, role: 'write', ...limits }
    return JSON.parse((await this.#admin('POST', '/admin/tokens', json)).text).token
  }

  #admin(method: string, path: string, json: object) {
    return this.traffic.http(method, path, { json, token: rootToken })
  }

  /** Failures are expected during a fault. */
  readonly #noteFailure = (error: unknown): void => {
    if (this.#nodes.some(({ isDisturbed }) => isDisturbed)) return
    if (this.#failures++ < failuresNotedMax) this.#journal.event('note', `${error}`.slice(0, 300))
  }
}
