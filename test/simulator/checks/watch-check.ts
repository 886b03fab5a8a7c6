import type { Node } from '../../../server/node/node.ts'
import type { WatchEvent } from '../../../server/watch/stream-request.ts'
import { covers } from '../../../storage/versions/version-vector.ts'
import { Watcher } from '../workload/watcher.ts'
import { bucket } from '../workload/written-values.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

export interface WatchCheckOptions {
  readonly cluster: SimCluster
  readonly watchers: number
  readonly keys: readonly string[]
  /** Whether more copies are lost than a majority tolerates, so that the cluster itself may have gone back. */
  readonly hasLostData: () => boolean
  readonly violation: (detail: string, key?: string) => void
}

const prefixes = ['', '', 'even/', 'odd/1']
const pollMs = 500
/** How long the watchers may take to reach the true state once the replicas have converged. */
const catchUpMs = 60_000

/**
 * Runs watchers that leave their nodes, stay away and resume on other nodes at random. Checks that no key goes back
 * within a stream, and that each watcher ends with the state that a read of all replicas finds.
 */
export class WatchCheck {
  readonly #options: WatchCheckOptions
  readonly #random: SeededRandom
  readonly #watchers: readonly Watcher[]
  #phase: 'restless' | 'steady' | 'stopped' = 'restless'

  constructor(options: WatchCheckOptions) {
    this.#options = options
    this.#random = options.cluster.random.fork('watchers')
    const create = () => new Watcher(bucket, this.#random.pick(prefixes))
    this.#watchers = Array.from({ length: options.watchers }, create)
  }

  start(): void {
    for (const watcher of this.#watchers) {
      watcher.onEvent = (event) => this.#checkEvent(watcher, event)
      this.#drive(watcher)
    }
  }

  /** Disconnects the watchers, so that the cluster can go quiet. They keep their cursors. */
  pause(): void {
    this.#phase = 'stopped'
    for (const watcher of this.#watchers) watcher.disconnect()
  }

  /** Lets the watchers resume, and compares their states with the cluster. */
  async judge(): Promise<void> {
    const { cluster, hasLostData, violation } = this.#options
    if (this.#watchers.length === 0) return
    this.#phase = 'steady'
    for (const watcher of this.#watchers) this.#drive(watcher)
    const deadlineMs = cluster.time.nowMs + catchUpMs
    for (;;) {
      await cluster.time.advance(4 * pollMs)
      const wrong = await this.#findDifference()
      if (wrong === null) break
      if (cluster.time.nowMs < deadlineMs) continue
      if (!hasLostData()) violation(wrong.detail, wrong.key)
      break
    }
    this.pause()
    await cluster.time.advance(4 * pollMs)
  }

  async #findDifference(): Promise<{ detail: string; key?: string } | null> {
    const { cluster, keys } = this.#options
    for (const { node, isSynced, ending, prefix, state } of this.#watchers) {
      if (node === null || !isSynced)
        return { detail: `a watcher is not synced: ${ending?.message}` }
      for (const key of keys.filter((name) => name.startsWith(prefix))) {
        const view = await cluster.settle(
          node.data.get(bucket, key, { r: 'all' }).catch(() => null)
        )
        const held = state.get(key) ?? ''
        if (held === view?.etag) continue
        return {
          key,
          detail: `a watcher on ${node.id} has "${held}" for ${key}, not "${view?.etag}"`
        }
      }
    }
    return null
  }

  #drive(watcher: Watcher): void {
    const { cluster, violation } = this.#options
    const phase = this.#phase
    const { ending, node } = watcher
    if (ending?.code === 'internal') violation(`a stream failed: ${ending.message}`)
    const nodes = this.#readyNodes()
    const isBroken = ending !== null || node === null || !nodes.includes(node)
    const leaves = phase === 'restless' && this.#random.chance(0.05)
    if (leaves) watcher.disconnect()
    else if (isBroken && nodes.length > 0) watcher.connect(this.#random.pick(nodes))
    const delayMs = this.#random.between(0, leaves ? this.#random.pick([100, 20_000]) : 2 * pollMs)
    cluster.time.schedule(() => {
      if (this.#phase === phase) this.#drive(watcher)
    }, delayMs)
  }

  #readyNodes(): Node[] {
    return this.#options.cluster.present.flatMap(({ node }) =>
      node?.lifecycle.isReady && node.cluster.ring.memberIds.includes(node.id) ? [node] : []
    )
  }

  #checkEvent({ events, prefix }: Watcher, event: WatchEvent): void {
    const { violation } = this.#options
    if (event.type !== 'put') return
    const { key, view } = event
    if (!key.startsWith(prefix)) violation(`the watch of "${prefix}" names ${key}`, key)
    const earlier = events
      .slice(0, -1)
      .flatMap((sent) => (sent.type === 'put' && sent.key === key ? sent.view.siblings : []))
    const isSuperseded = view.siblings.some(({ dot }) =>
      earlier.some(({ causalContext }) => covers(causalContext, dot))
    )
    if (isSuperseded) violation(`${key} went back to "${view.etag}" within one stream`, key)
  }
}
