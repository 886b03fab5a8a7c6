import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../../server/node/node.ts'
import type { KeyView } from '../../../server/requests/data-request.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { DocumentHistory } from '../checks/document-history.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

export interface DocumentsOptions {
  readonly cluster: SimCluster
  /** Mean patches per virtual minute. */
  readonly perMinute: number
  readonly violation: (invariant: string, detail: string) => void
}

const bucket = 'documents'
const keys = ['a', 'b', 'c']
const limitMs = 60_000

/** Patches a few documents through random nodes. Each patch increments a counter and adds its own number to two sets. */
export class Documents {
  readonly #options: DocumentsOptions
  readonly #random: SeededRandom
  readonly #histories = keys.map((key) => new DocumentHistory(key))
  #stopped = false

  constructor(options: DocumentsOptions) {
    this.#options = options
    this.#random = options.cluster.random.fork('documents')
  }

  /** Creates the bucket, and resolves once all nodes know it. */
  async start(): Promise<void> {
    const { cluster, perMinute } = this.#options
    if (perMinute === 0) return
    const nodes = cluster.present.flatMap(({ node }) => node ?? [])
    nodes[0]?.cluster.setBucket(bucket, { type: 'crdt', ttlSeconds: null, r: null, w: null })
    const isKnown = (node: Node) => node.cluster.generationOf(bucket).type === 'crdt'
    await cluster.time.runUntil(() => nodes.every(isKnown), limitMs)
    this.#later()
  }

  stop(): void {
    this.#stopped = true
  }

  /** Checks the documents after healing. A patch with more copies than `copiesGone` must have survived. */
  async check(copiesGone: number): Promise<void> {
    const { cluster, perMinute, violation } = this.#options
    const node = cluster.present[0]?.node
    if (perMinute === 0 || !node) return
    for (const history of this.#histories) {
      const read = node.data.get(bucket, history.key, { r: 'all' })
      // The final checks of the other keys report a cluster that cannot answer.
      const view = await cluster.settle(read.catch(() => null))
      if (view === null) continue
      this.#judge(history, view)
      for (const detail of history.judgeFinal(view, copiesGone)) violation('documents', detail)
    }
  }

  #later(): void {
    const meanMs = 60_000 / this.#options.perMinute
    const next = () => {
      if (this.#stopped) return
      const history = this.#random.pick(this.#histories)
      const { node } = this.#random.pick(this.#options.cluster.present)
      for (let left = this.#random.pick([1, 1, 3]); node && left > 0; left--)
        void this.#patch(node, history)
      this.#later()
    }
    this.#options.cluster.time.schedule(next, -Math.log(1 - this.#random.fraction()) * meanMs)
  }

  async #patch(node: Node, history: DocumentHistory): Promise<void> {
    const patch = history.begin(this.#random.chance(0.3))
    const { id, removes } = patch
    const operations = parseOperations([
      { op: 'increment', path: '/count' },
      { op: 'add', path: '/all', value: id },
      { op: 'add', path: '/kept', value: id },
      ...(removes ? [{ op: 'remove', path: '/kept', value: removes.id }] : [])
    ])
    const w = this.#random.pick([1, 'quorum', 'quorum'] as const)
    try {
      const request = { operations, w, context: removes?.context }
      const { view, answered, context } = await node.data.patch(bucket, history.key, request)
      patch.copies = answered
      patch.context = context
      if (view !== null) this.#judge(history, view)
    } catch (thrown) {
      const { code, message, details } = AnnealError.from(thrown)
      patch.isRefused = details['stored'] === false
      if (code === 'internal') this.#options.violation('error', `${node.id}: patch: ${message}`)
    }
  }

  #judge(history: DocumentHistory, view: KeyView): void {
    for (const detail of history.judge(view)) this.#options.violation('documents', detail)
  }
}
