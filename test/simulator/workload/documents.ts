import { AnnealError } from '../../../core/errors.ts'
import type { KeyView } from '../../../server/data/data-request.ts'
import type { Node } from '../../../server/node/node.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { DocumentHistory, type PatchIntent } from '../checks/document-history.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import { perhapsAvailable } from './asked-quorum.ts'
import type { Departures } from './departures.ts'

export interface DocumentsOptions {
  readonly departures: Departures
  readonly cluster: SimCluster
  /** Mean patches per virtual minute. */
  readonly perMinute: number
  /** How far an expiry may differ from the true time. */
  readonly toleranceMs: number
  readonly violation: (invariant: string, detail: string) => void
}

const bucket = 'documents'
const ttlSeconds = 4
const limitMs = 60_000
/** Several wrong clocks set the cluster's time back by no more than this. */
const setBackMsMax = 360_000

/**
 * Patches documents through random nodes. One document loses single elements, one is deleted again and again, and many
 * short-lived ones get or lose a time to live while other patches are under way.
 */
export class Documents {
  readonly #options: DocumentsOptions
  readonly #random: SeededRandom
  readonly #availableRandom: SeededRandom
  readonly #edited = new DocumentHistory('edited')
  readonly #deleted = new DocumentHistory('deleted')
  readonly #histories = [this.#edited, this.#deleted]
  #stopped = false

  constructor(options: DocumentsOptions) {
    this.#options = options
    this.#random = options.cluster.random.fork('documents')
    this.#availableRandom = this.#random.fork('available')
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
    await cluster.time.advance(
      ttlSeconds * 1000 + Math.min(this.#options.toleranceMs, setBackMsMax)
    )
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
      this.#act()
      this.#later()
    }
    this.#options.cluster.time.schedule(next, -Math.log(1 - this.#random.fraction()) * meanMs)
  }

  #act(): void {
    const random = this.#random
    if (random.chance(0.1)) return void this.#changeExpiry()
    if (random.chance(0.05)) return void this.#timeExpiry()
    const history = random.pick([this.#edited, this.#deleted])
    const host = random.pick(this.#options.cluster.present)
    const { acknowledged } = history
    for (let left = random.pick([1, 1, 3]); left > 0; left--) {
      // Some contexts are so old that their writers are retired.
      const after = acknowledged.at(-1 - random.int(random.pick([1, 40])))
      const removal =
        history === this.#edited
          ? { after }
          : { deletesKey: true, after: random.chance(0.8) ? after : undefined }
      void this.#send(history, random.chance(0.2) ? removal : {}, host)
    }
  }

  /** Creates a document, and then removes or sets its expiry. Other patches race with the change and with the expiry. */
  async #changeExpiry(): Promise<void> {
    const history = new DocumentHistory(`expiring-${this.#histories.length}`)
    this.#histories.push(history)
    const isKept = this.#random.chance(0.6)
    await this.#send(history, isKept ? { ttlSeconds } : {})
    void this.#send(history, { ttlSeconds: isKept ? 0 : ttlSeconds })
    void this.#send(history, {})
    const delayMs = this.#random.int(3 * ttlSeconds * 1000)
    this.#options.cluster.time.schedule(() => void this.#send(history, {}), delayMs)
  }

  /** Creates a document with a time to live, and checks by the true time that it ends neither early nor late. */
  async #timeExpiry(): Promise<void> {
    const { cluster, toleranceMs, violation } = this.#options
    const { time } = cluster
    const history = new DocumentHistory(`timed-${time.nowMs}`)
    const earliestMs = time.nowMs + ttlSeconds * 1000 - toleranceMs
    await this.#send(history, { ttlSeconds })
    if (history.acknowledged.length === 0) return
    const latestMs = time.nowMs + ttlSeconds * 1000 + toleranceMs
    await new Promise<void>((resume) =>
      time.schedule(resume, this.#random.int(2 * ttlSeconds * 1000))
    )
    const isOverdue = time.nowMs > latestMs
    const { node } = this.#random.pick(cluster.present)
    if (node === null || this.#stopped) return
    const view = await node.data.get(bucket, history.key, {}).catch(() => null)
    if (view?.state === 'found' && isOverdue)
      violation('documents', `${history.key} has outlived its expiry`)
    if (view?.state === 'deleted' && time.nowMs < earliestMs)
      violation('documents', `${history.key} has expired early`)
  }

  async #send(
    history: DocumentHistory,
    intent: PatchIntent,
    { node } = this.#random.pick(this.#options.cluster.present)
  ): Promise<void> {
    if (node === null || this.#stopped) return
    const patch = history.begin(intent)
    const { id, after } = patch
    const operations = parseOperations([
      { op: 'increment', path: '/count' },
      { op: 'add', path: '/all', value: id },
      { op: 'add', path: '/kept', value: id },
      ...(after ? [{ op: 'remove', path: '/kept', value: after.id }] : [])
    ])
    const drawn = this.#random.pick([1, 'quorum', 'quorum'] as const)
    const w = perhapsAvailable(drawn, node, this.#availableRandom)
    try {
      const request = { operations, w, context: after?.context, ttlSeconds: intent.ttlSeconds }
      const { view, answered, context } = await this.#options.departures.send(
        node,
        [history.key],
        (hasLeft) =>
          node.data[intent.deletesKey ? 'delete' : 'patch'](bucket, history.key, {
            ...request,
            hasLeft
          })
      )
      history.acknowledge(patch, answered, context, view)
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
