import { TokenAdmin } from '../../../server/admin/token-admin.ts'
import {
  type BucketRecord,
  mergeBucketRecords
} from '../../../server/cluster/buckets/bucket-record.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { FaultInjector } from '../faults/fault-injector.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

export interface BucketChangesOptions {
  readonly cluster: SimCluster
  readonly faults: FaultInjector
  /** Mean changes per virtual minute. */
  readonly perMinute: number
  readonly violation: (invariant: string, detail: string) => void
}

const names = 12
const agreedLimitMs = 60_000

/**
 * Changes bucket properties through random nodes during faults. Clients do not use these buckets. A unique time to live
 * identifies each change. It also creates and revokes access tokens, which are records of the same table.
 */
export class BucketChanges {
  readonly #options: BucketChangesOptions
  readonly #random: SeededRandom
  /** The greatest acknowledged record of each bucket. */
  readonly #acknowledged = new Map<string, BucketRecord>()
  /** The ids of the tokens whose creation, or revocation, was acknowledged. */
  readonly #created: string[] = []
  readonly #revoked = new Set<string>()
  #changes = 0
  #stopped = false

  constructor(options: BucketChangesOptions) {
    this.#options = options
    this.#random = options.cluster.random.fork('buckets')
  }

  start(): void {
    if (this.#options.perMinute > 0) this.#later()
  }

  stop(): void {
    this.#stopped = true
  }

  /** Checks that all nodes hold the same records and that no acknowledged change is lost. */
  async check(copiesLost: number): Promise<void> {
    const { cluster, violation } = this.#options
    if (this.#options.perMinute === 0) return
    const digests = () =>
      new Set(cluster.present.map(({ node }) => String(node?.cluster.heartbeatDigest)))
    if (!(await cluster.time.runUntil(() => digests().size === 1, agreedLimitMs))) {
      return violation('buckets', `after ${agreedLimitMs} ms nodes do not agree on the buckets`)
    }
    // A majority may be just two disks.
    if (copiesLost > 1) return
    for (const id of this.#created) {
      const token = cluster.present[0]?.node?.cluster.tokens.get(id)
      if (token === undefined || (this.#revoked.has(id) && token.revokedAtMs === 0))
        violation('buckets', `an acknowledged change of the token ${id} is lost`)
    }
    const buckets = cluster.present[0]?.node?.cluster.buckets
    for (const [name, acknowledged] of this.#acknowledged) {
      const found = buckets?.get(name)
      if (found !== undefined && mergeBucketRecords(found, acknowledged) === found) continue
      const [before, now] = [acknowledged, found].map((record) => JSON.stringify(record))
      violation('buckets', `${name} was acknowledged as ${before} and is ${now}`)
    }
  }

  #later(): void {
    const meanMs = 60_000 / this.#options.perMinute
    this.#options.cluster.time.schedule(
      () => {
        if (this.#stopped) return
        if (this.#random.chance(0.8)) void this.#change()
        else this.#changeToken().catch(() => {})
        this.#later()
      },
      -Math.log(1 - this.#random.fraction()) * meanMs
    )
  }

  async #changeToken(): Promise<void> {
    const host = this.#random.pick(this.#options.cluster.nodes)
    const { node, isPaused } = host
    if (node === null || isPaused || !node.lifecycle.isReady) return
    this.#options.faults.interrupt(host)
    const valid = this.#created.find((id) => !this.#revoked.has(id))
    if (valid !== undefined) {
      await new TokenAdmin(node).revoke(valid)
      return void this.#revoked.add(valid)
    }
    const id = String(++this.#changes).padStart(16, '0')
    const times = { createdAtMs: 1, expiresAtMs: 0, revokedAtMs: 0 }
    const grant = { name: `t${id}`, role: 'read', buckets: ['*'] } as const
    await new TokenAdmin(node).add({
      id,
      hash: new Uint8Array(32),
      createdBy: '',
      ...grant,
      ...times
    })
    this.#created.push(id)
  }

  async #change(): Promise<void> {
    const host = this.#random.pick(this.#options.cluster.nodes)
    const { node, isPaused } = host
    const name = `other-${this.#random.int(names)}`
    const isReset = this.#random.chance(0.3)
    if (node === null || isPaused) return
    if (this.#random.chance(0.2)) this.#options.faults.interrupt(host)
    const ttlSeconds = ++this.#changes
    const properties = { type: 'siblings', ttlSeconds, r: null, w: null } as const
    const record = await changeBucket(
      node,
      name,
      isReset ? { ttlSeconds: null } : properties
    ).catch(() => null)
    if (record === null) return
    const known = this.#acknowledged.get(name)
    this.#acknowledged.set(name, mergeBucketRecords(known ?? record, record))
  }
}
