import { AnnealError } from '../../../core/errors.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import type { BucketType } from '../../../storage/rows/stored-bucket.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

export interface QuotaClientsOptions {
  readonly cluster: SimCluster
  /** Mean requests per virtual minute. */
  readonly perMinute: number
  /** Whether the life has consistent buckets anyway. The first one changes how the whole cluster repairs. */
  readonly hasConsistent: boolean
  /** Whether the faults may have destroyed a copy of a write. */
  readonly hasLostCopy: () => boolean
  readonly violation: (invariant: string, detail: string) => void
}

/** What the clients know of a key. Each key is written once, and may then be deleted. */
type KeyState = 'unknown' | 'stored' | 'refused' | 'deleted'

const bucket = 'limited'
const maxKeys = 6
/** After this time, every node has measured the bucket again. */
const measuredMs = 10_000
const strict = { r: 'quorum', w: 'quorum', sloppy: false } as const

/** Fills and empties a bucket with a small quota, through random nodes during faults. */
export class QuotaClients {
  readonly #options: QuotaClientsOptions
  readonly #random: SeededRandom
  readonly #keys = new Map<string, KeyState>()
  #type: BucketType = 'siblings'
  #isStarted = false
  #isStopped = false

  constructor(options: QuotaClientsOptions) {
    this.#options = options
    this.#random = options.cluster.random.fork('quotas')
  }

  /** Creates the bucket. Call it before the faults begin. */
  async start(): Promise<void> {
    const { cluster, perMinute, hasConsistent } = this.#options
    if (perMinute === 0) return
    const types: BucketType[] = ['siblings', 'lww', 'crdt']
    this.#type = this.#random.pick(hasConsistent ? [...types, 'consistent'] : types)
    const change = changeBucket(cluster.nodeAt(0), bucket, { type: this.#type, maxKeys })
    // A life may lose messages from its start.
    this.#isStarted = (await cluster.settle(outcomeOf(change))) === 'done'
    if (this.#isStarted) this.#later()
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Checks the healed cluster. */
  async check(): Promise<void> {
    const { cluster, hasLostCopy } = this.#options
    const nodes = cluster.present.flatMap(({ node }) => node ?? [])
    const [node] = nodes
    if (!this.#isStarted || node === undefined || hasLostCopy()) return
    for (const [key, state] of this.#keys) {
      const view = await cluster.settle(node.data.get(bucket, key, { ...strict, r: 'all' }))
      const isFound = view.state === 'found'
      if (state !== 'unknown' && isFound !== (state === 'stored'))
        this.#report(`${key} was ${state}, and is ${view.state}`)
      if (isFound) await cluster.settle(node.data.delete(bucket, key, { w: 'all' }))
    }
    await cluster.time.advance(measuredMs)
    for (let i = 0; i < maxKeys; i++) await this.#expect(node, `last-${i}`, 'done')
    await cluster.time.advance(measuredMs)
    for (const other of nodes) await this.#expect(other, 'too-many', 'quota_exceeded')
  }

  async #expect(node: Node, key: string, expected: string): Promise<void> {
    const outcome = await this.#options.cluster.settle(this.#write(node, key))
    if (outcome !== expected)
      this.#report(`a write of ${key} through ${node.id} ends with ${outcome} and not ${expected}`)
  }

  #report(detail: string): void {
    this.#options.violation('quotas', `in a ${this.#type} bucket, ${detail}`)
  }

  #later(): void {
    const meanMs = 60_000 / this.#options.perMinute
    const act = () => {
      if (this.#isStopped) return
      void this.#request()
      this.#later()
    }
    this.#options.cluster.time.schedule(act, -Math.log(1 - this.#random.fraction()) * meanMs)
  }

  async #request(): Promise<void> {
    const { node, isPaused } = this.#random.pick(this.#options.cluster.nodes)
    if (node === null || isPaused || !node.lifecycle.isReady) return
    const stored = [...this.#keys].filter(([, state]) => state === 'stored').map(([key]) => key)
    const choice = this.#random.int(10)
    const isDelete = choice < 3 && stored.length > 0
    const key = isDelete ? this.#random.pick(stored) : `q${this.#keys.size}`
    this.#keys.set(key, 'unknown')
    if (isDelete || choice === 3) {
      const outcome = await outcomeOf(node.data.delete(bucket, key, strict))
      if (outcome === 'done') this.#keys.set(key, 'deleted')
      return
    }
    const outcome = await this.#write(node, key)
    if (outcome === 'done') this.#keys.set(key, 'stored')
    if (outcome === 'quota_exceeded') this.#keys.set(key, 'refused')
  }

  #write({ data }: Node, key: string): Promise<string> {
    const put = { ...strict, value: Buffer.from(key), contentType: 'text/plain', meta: [] }
    if (this.#type !== 'crdt') return outcomeOf(data.put(bucket, key, put))
    const operations = parseOperations([{ op: 'increment', path: '/n' }])
    return outcomeOf(data.patch(bucket, key, { ...strict, operations }))
  }
}

function outcomeOf(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => 'done',
    (thrown: unknown) => AnnealError.from(thrown).code
  )
}
