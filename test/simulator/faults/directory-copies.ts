import { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { OtherClusterOptions } from './other-cluster.ts'

/**
 * Copies the directories of running nodes and starts the copies at other addresses, with the
 * original cluster among their seeds, while the originals restart.
 */
export class DirectoryCopies {
  readonly #options: OtherClusterOptions
  readonly #copies: SimCluster
  readonly #problems = new Set<string>()
  #stopped = false

  constructor(options: OtherClusterOptions) {
    this.#options = options
    this.#copies = new SimCluster({ ...options.options, spares: 0, beside: options.cluster })
    const seeds = [...options.cluster.nodes, ...this.#copies.nodes].map(({ address }) => address)
    for (const copy of this.#copies.nodes) copy.changeSettings([`seeds=${seeds.join()}`])
  }

  async start(): Promise<null> {
    this.#schedule()
    return null
  }

  heal(): void {
    this.#stopped = true
    for (const copy of this.#copies.nodes) copy.crash()
  }

  /** Lists the copies that a member has accepted as a peer. */
  async judge(): Promise<readonly string[]> {
    this.#check()
    return [...this.#problems]
  }

  #schedule(): void {
    const { cluster, perMinute } = this.#options
    const { random, time, nodes } = this.#copies
    const delayMs = (-Math.log(1 - random.fraction()) * 60_000) / perMinute
    time.schedule(() => {
      const index = random.int(nodes.length)
      const [original, copy] = [cluster.nodes[index], nodes[index]]
      if (original && copy) void this.#startCopy(original, copy)
      if (!this.#stopped) this.#schedule()
    }, delayMs)
  }

  async #startCopy(original: SimNode, copy: SimNode): Promise<void> {
    const { node } = original
    // A copy of a directory without metadata is an empty node, which may replace a member.
    if (!node?.lifecycle.isReady) return
    await node.cluster.table.persisted.catch(() => {})
    if (this.#stopped || original.node !== node || original.isPaused) return
    this.#options.note(`${original.id} restarts while a copy of it starts at ${copy.address}`)
    copy.crash()
    copy.replaceDisk(original.disk.copy())
    void copy.start()
    await original.stop()
    const downMs = this.#stopped ? 0 : this.#copies.random.between(1000, 20_000)
    this.#copies.time.schedule(() => {
      this.#check()
      void original.start()
    }, downMs)
  }

  #check(): void {
    for (const { id, node } of this.#options.cluster.nodes) {
      for (const copy of this.#copies.nodes) {
        if (node?.cluster.member(copy.id)?.peer !== copy.address) continue
        this.#problems.add(`${id} has accepted the copy of ${copy.id} as a member`)
      }
    }
  }
}
