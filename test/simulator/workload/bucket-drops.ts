import { changeBucket, dropBucket, flushBuckets } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { keysWithPrefix } from '../../../storage/rows/key-index.ts'
import type { BucketType } from '../../../storage/rows/stored-bucket.ts'
import {
  droppedRowLeft,
  never,
  type TenantDrop,
  TenantHistory,
  type TenantWrite,
  watchQuarantine
} from '../checks/drop-check.ts'
import type { FaultInjector } from '../faults/fault-injector.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'

export interface BucketDropsOptions {
  readonly cluster: SimCluster
  readonly faults: FaultInjector
  /** Mean drops per virtual minute. */
  readonly perMinute: number
  /** Whether the faults may have destroyed all acknowledged copies of a write. That excuses a missing write, and nothing else. */
  readonly hasLostMajority: () => boolean
  readonly violation: (invariant: string, detail: string) => void
}

/** Begins the names of the buckets that are dropped. */
export const tenantPrefix = 'tenant-'
const requestsPerDrop = 30
const recentWrites = 12
const goneLimitMs = 60_000
const strict = { r: 'quorum', w: 'quorum', sloppy: false } as const

/** Writes to some buckets, reads them, drops them and changes their types, through random nodes during faults. */
export class BucketDrops {
  readonly #options: BucketDropsOptions
  readonly #random: SeededRandom
  readonly #tenants = [1, 2, 3, 4].map((i) => new TenantHistory(tenantPrefix + i))
  /** The drops in progress, each with the test of whether its process has ended. */
  readonly #open = new Map<TenantDrop, () => boolean>()
  #keys = 0
  #stopped = false

  constructor(options: BucketDropsOptions) {
    this.#options = options
    this.#random = options.cluster.random.fork('drops')
  }

  start(): void {
    if (this.#options.perMinute > 0) this.#later()
  }

  stop(): void {
    this.#stopped = true
  }

  watch(node: Node): void {
    const buckets = this.#tenants.map(({ bucket }) => bucket)
    watchQuarantine(node, buckets, (detail) => this.#report(detail))
  }

  /** Checks the healed cluster. */
  async check(): Promise<void> {
    const { cluster, faults, perMinute } = this.#options
    const node = cluster.present[0]?.node
    if (perMinute === 0 || !node) return
    const reads = this.#tenants.flatMap((tenant) =>
      tenant.writes.map((write) => this.#get(node, tenant, write, 'all'))
    )
    await cluster.settle(Promise.all(reads))
    // A row whose key is damaged stays until the scrub finds it.
    if (faults.tampered > 0) return
    await cluster.time.runUntil(() => droppedRowLeft(cluster) === null, goneLimitMs)
    const left = droppedRowLeft(cluster)
    if (left !== null) this.#report(left)
  }

  get #nowMs(): number {
    return this.#options.cluster.time.nowMs
  }

  #report(detail: string): void {
    this.#options.violation('drops', detail)
  }

  #later(): void {
    const meanMs = 60_000 / (this.#options.perMinute * requestsPerDrop)
    const act = () => {
      if (this.#stopped) return
      // Any request may fail during faults.
      this.#request().catch(() => {})
      this.#later()
    }
    this.#options.cluster.time.schedule(act, -Math.log(1 - this.#random.fraction()) * meanMs)
  }

  async #request(): Promise<void> {
    for (const [drop, hasCrashed] of this.#open) if (hasCrashed()) this.#end(drop)
    const host = this.#random.pick(this.#options.cluster.nodes)
    const { node, isPaused } = host
    const tenant = this.#random.pick(this.#tenants)
    const choice = this.#random.int(requestsPerDrop)
    if (node === null || isPaused || !node.lifecycle.isReady) return
    if (choice === 0) await this.#drop(host, node, tenant)
    else if (choice === 1) await this.#changeType(host, node, tenant)
    else if (choice < 4) await this.#list(node, tenant)
    else if (choice >= requestsPerDrop / 2 || tenant.writes.length === 0)
      await this.#put(node, tenant)
    else await this.#get(node, tenant, this.#random.pick(tenant.writes.slice(-recentWrites)))
  }

  async #drop(host: SimNode, node: Node, tenant: TenantHistory): Promise<void> {
    const { bucket } = tenant
    await this.#race(tenant, true)
    if (host.node !== node || host.isPaused) return
    const { lives } = host
    const drop = { calledMs: this.#nowMs, endedMs: never, isAcknowledged: false }
    tenant.drops.push(drop)
    this.#open.set(drop, () => host.lives !== lives)
    this.#options.faults.interrupt(host)
    // A flush skips a bucket of another type, so its success promises nothing here.
    const isFlush = this.#random.chance(0.2)
    const call = isFlush ? flushBuckets(node, [bucket]) : dropBucket(node, bucket)
    await call.finally(() => this.#end(drop))
    drop.isAcknowledged = !isFlush
    if (this.#random.chance(0.5)) await this.#changeType(host, node, tenant)
  }

  #end(drop: TenantDrop): void {
    drop.endedMs = this.#nowMs
    this.#open.delete(drop)
  }

  async #changeType(host: SimNode, node: Node, tenant: TenantHistory): Promise<void> {
    const types: BucketType[] = ['siblings', 'lww']
    // The first consistent bucket changes how the whole cluster repairs, which other parameters decide.
    if (node.cluster.generations.hasConsistent) types.push('consistent')
    this.#options.faults.interrupt(host)
    if (this.#random.chance(0.5)) {
      const race = () => void this.#race(tenant, false)
      this.#options.cluster.time.schedule(race, this.#options.faults.momentInCall())
    }
    await changeBucket(node, tenant.bucket, { type: this.#random.pick(types) })
  }

  /** Starts a put beside an administrative call. A slow one waits for all replicas, and is read meanwhile. Never rejects. */
  async #race(tenant: TenantHistory, isSlow: boolean): Promise<void> {
    const { node, isPaused } = this.#random.pick(this.#options.cluster.nodes)
    if (node === null || isPaused || !node.lifecycle.isReady) return
    this.#put(node, tenant, isSlow ? 'all' : 'quorum').catch(() => {})
    const write = tenant.writes.at(-1)
    if (isSlow && write) await this.#get(node, tenant, write).catch(() => {})
  }

  async #put(node: Node, tenant: TenantHistory, w: 'quorum' | 'all' = 'quorum'): Promise<void> {
    const key = `t${++this.#keys}`
    const write = { key, calledMs: this.#nowMs, acknowledgedMs: never, seenMs: never }
    tenant.writes.push(write)
    // A weaker write may count as made before a drop. It leaves hints and lonely rows for repair to meet.
    const isWeak = w === 'quorum' && this.#random.chance(0.3)
    const quorum = isWeak ? { w: this.#random.pick([1, w] as const) } : { ...strict, w }
    const put = { value: Buffer.from(key), contentType: 'text/plain', meta: [], ...quorum }
    await node.data.put(tenant.bucket, key, put)
    write.seenMs = Math.min(write.seenMs, this.#nowMs)
    if (!isWeak) write.acknowledgedMs = this.#nowMs
  }

  async #get(
    node: Node,
    tenant: TenantHistory,
    write: TenantWrite,
    r: 'quorum' | 'all' = 'quorum'
  ) {
    const readMs = this.#nowMs
    const options = { ...strict, r, timeoutMs: 30_000 }
    const { state } = await node.data.get(tenant.bucket, write.key, options)
    if (state === 'found') this.#found(node, tenant, write, readMs)
    else if (r === 'all' || !this.#options.faults.lostSynced)
      this.#missed(node, tenant, write, readMs)
  }

  async #list(node: Node, tenant: TenantHistory): Promise<void> {
    const { data, listings } = node.requests
    const readMs = this.#nowMs
    const { entries, last } = await data.listInCurrentGeneration(tenant.bucket, () => {
      const range = keysWithPrefix(data.checkBucket(tenant.bucket))
      return listings.page({ ...strict, range, limit: 1000, withDead: false, timeoutMs: 5000 })
    })
    const keys = new Set(entries.map(({ key }) => String(key)))
    const isComplete = last === null && !this.#options.faults.lostSynced
    for (const write of tenant.writes) {
      if (keys.has(write.key)) this.#found(node, tenant, write, readMs)
      else if (isComplete) this.#missed(node, tenant, write, readMs)
    }
  }

  #found({ id }: Node, tenant: TenantHistory, write: TenantWrite, readMs: number): void {
    write.seenMs = Math.min(write.seenMs, this.#nowMs)
    if (!tenant.mustBeGone(write, readMs)) return
    this.#report(`${id} returns ${write.key} of ${tenant.bucket} after a drop`)
  }

  #missed({ id }: Node, tenant: TenantHistory, write: TenantWrite, readMs: number): void {
    if (!tenant.mustBeThere(write, readMs) || this.#options.hasLostMajority()) return
    this.#report(`${id} has lost ${write.key} of ${tenant.bucket}, which no drop has followed`)
  }
}
