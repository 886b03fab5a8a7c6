import { generationIn } from '../../../server/cluster/buckets/bucket-record.ts'
import type { Node } from '../../../server/node/node.ts'
import { changeBucket, dropBucket } from '../../../server/requests/change-bucket.ts'
import { compareGenerations } from '../../../storage/rows/stored-bucket.ts'
import {
  droppedRowLeft,
  TenantHistory,
  watchQuarantine,
  wrongTenantKeys
} from '../checks/drop-check.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

export interface BucketDropsOptions {
  readonly cluster: SimCluster
  /** Mean drops per virtual minute. */
  readonly perMinute: number
  /** Whether a disk has lost acknowledged data, or a node has died. A majority may have been just two disks. */
  readonly hasLostCopies: () => boolean
  readonly violation: (invariant: string, detail: string) => void
}

/** Begins the names of the buckets that are dropped. */
export const tenantPrefix = 'tenant-'
const requestsPerDrop = 30
const goneLimitMs = 60_000
const strict = { r: 'quorum', w: 'quorum', sloppy: false } as const

/** Writes to two buckets, reads them, drops them and changes their types, through random nodes during faults. */
export class BucketDrops {
  readonly #options: BucketDropsOptions
  readonly #random: SeededRandom
  readonly #tenants = [1, 2].map((i) => new TenantHistory(tenantPrefix + i))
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
    const { cluster, perMinute, hasLostCopies } = this.#options
    const node = cluster.present[0]?.node
    if (perMinute === 0 || !node || hasLostCopies()) return
    await cluster.time.runUntil(() => droppedRowLeft(cluster) === null, goneLimitMs)
    const left = droppedRowLeft(cluster)
    if (left !== null) return this.#report(left)
    for (const tenant of this.#tenants)
      for (const detail of await wrongTenantKeys(cluster, node, tenant)) this.#report(detail)
  }

  #report(detail: string): void {
    if (!this.#options.hasLostCopies()) this.#options.violation('drops', detail)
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
    const { node, isPaused } = this.#random.pick(this.#options.cluster.nodes)
    const tenant = this.#random.pick(this.#tenants)
    const choice = this.#random.int(requestsPerDrop)
    if (node === null || isPaused || !node.isReady) return
    if (choice === 0) await this.#drop(node, tenant)
    else if (choice === 1) await this.#changeType(node, tenant)
    else if (choice < requestsPerDrop / 2) await this.#read(node, tenant)
    else await this.#put(node, tenant)
  }

  async #drop(node: Node, tenant: TenantHistory): Promise<void> {
    const calledMs = this.#options.cluster.time.nowMs
    tenant.noteGeneration(generationIn(await dropBucket(node, tenant.bucket)))
    tenant.droppedBeforeMs = Math.max(tenant.droppedBeforeMs, calledMs)
    if (this.#random.chance(0.5)) await this.#changeType(node, tenant)
  }

  /** The type may have been set by a call that is still spreading it, so the answer promises no generation. */
  async #changeType(node: Node, { bucket }: TenantHistory): Promise<void> {
    await changeBucket(node, bucket, { type: this.#random.pick(['siblings', 'lww'] as const) })
  }

  async #put(node: Node, tenant: TenantHistory): Promise<void> {
    const { bucket, generation: promised } = tenant
    const key = `t${++this.#keys}`
    const put = { value: Buffer.from(key), contentType: 'text/plain', meta: [] }
    // A weaker write may count as made before a drop. It leaves hints and lonely rows for repair to meet.
    if (this.#random.chance(0.4))
      return void (await node.data.put(bucket, key, {
        ...put,
        w: this.#random.pick([1, 'quorum'] as const)
      }))
    await node.data.put(bucket, key, { ...put, ...strict })
    const generation = node.cluster.generationOf(bucket)
    tenant.writes.push({ key, generation, acknowledgedMs: this.#options.cluster.time.nowMs })
    if (compareGenerations(generation, promised) < 0)
      this.#report(`${node.id} confirms ${key} in a dropped generation of ${bucket}`)
  }

  async #read(node: Node, tenant: TenantHistory): Promise<void> {
    const dropped = tenant.writes.filter((write) => tenant.isDropped(write)).slice(-8)
    if (dropped.length === 0) return
    const { key } = this.#random.pick(dropped)
    const { state } = await node.data.get(tenant.bucket, key, strict)
    if (state === 'found')
      this.#report(`${node.id} returns ${key} of ${tenant.bucket} after a drop`)
  }
}
