import { bucket } from '../workload/written-values.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import { SimCluster, type SimClusterOptions } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'

const value = Buffer.from('of the other cluster')
const write = { value, contentType: 'text/plain', meta: [], w: 'all' } as const
const readyLimitMs = 120_000

export interface OtherClusterOptions {
  /** The cluster under test. */
  readonly cluster: SimCluster
  /** The options of the cluster under test; with others, every handshake would fail anyway. */
  readonly options: Omit<SimClusterOptions, 'beside'>
  readonly perMinute: number
  /** Keys that both clusters write. */
  readonly keys: readonly string[]
  readonly note: (text: string) => void
}

/**
 * A second cluster with the same name, secret, node ids and keys. It meets the first one repeatedly, through wrong
 * seeds and reused addresses.
 */
export class OtherCluster {
  readonly #options: OtherClusterOptions
  readonly #cluster: SimCluster
  readonly #random: SeededRandom
  #stopped = false

  constructor(options: OtherClusterOptions) {
    this.#options = options
    this.#cluster = new SimCluster({ ...options.options, spares: 0, beside: options.cluster })
    this.#random = this.#cluster.random.fork('meetings')
  }

  /** Starts the cluster and writes its keys. Returns a problem, or null. */
  async start(): Promise<string | null> {
    if (!(await this.#cluster.start(readyLimitMs))) return 'the other cluster did not become ready'
    for (const key of this.#options.keys)
      await this.#cluster.settle(this.#cluster.nodeAt(0).data.put(bucket, key, write))
    this.#meetLater()
    return null
  }

  /** Restores all addresses and starts all nodes. */
  heal(): void {
    this.#stopped = true
    for (const address of this.#addresses()) this.#cluster.network.alias(address, address)
    for (const node of this.#cluster.nodes) void node.start()
  }

  /** Lists the members and values that have leaked between the clusters. */
  async judge(): Promise<readonly string[]> {
    const cluster = this.#cluster
    if (!(await cluster.untilReady(readyLimitMs))) return ['the other cluster is not ready again']
    const wrong = [this.#options.cluster, cluster].flatMap((one) => this.#foreignMembersIn(one))
    for (const key of this.#options.keys) {
      const read = cluster.nodeAt(0).data.get(bucket, key, { r: 'all' })
      const { siblings } = await cluster.settle(read)
      const values = siblings.map((sibling) => Buffer.from(sibling.value ?? []).toString())
      if (values.join() !== value.toString())
        wrong.push(`the other cluster has "${values.join('", "')}" of ${key}`)
    }
    return wrong
  }

  #foreignMembersIn(cluster: SimCluster): string[] {
    const own = cluster.nodes.map(({ address }) => address)
    return cluster.nodes.flatMap(({ id, node }) => {
      const members = [...(node?.cluster.metadata.members.values() ?? [])]
      const strangers = members.filter(({ peer }) => !own.includes(peer))
      return strangers.map(({ peer }) => `${id} at ${own[0]} accepted ${peer} as a member`)
    })
  }

  #meetLater(): void {
    const meanMs = 60_000 / this.#options.perMinute
    this.#cluster.time.schedule(
      () => {
        if (this.#stopped) return
        this.#meet()
        this.#meetLater()
      },
      -Math.log(1 - this.#random.fraction()) * meanMs
    )
  }

  #meet(): void {
    const clusters = [this.#options.cluster, this.#cluster]
    if (this.#random.chance(0.5)) clusters.reverse()
    const [here, there] = clusters.map(({ nodes }) => this.#random.pick(nodes))
    if (here?.state !== 'up' || here.isPaused || there === undefined) return
    if (this.#random.chance(0.5)) {
      const seeds = [...this.#addresses()].join(',')
      this.#restart(here, `with ${seeds} as seeds`, () => here.changeSettings([`seeds=${seeds}`]))
    } else {
      // While the node is down, its address leads to the other cluster.
      this.#restart(here, `while its address leads to ${there.address}`, () =>
        this.#cluster.network.alias(here.address, there.address)
      )
    }
  }

  #restart(node: SimNode, how: string, change: () => void): void {
    this.#options.note(`${node.id} at ${node.address} restarts ${how}`)
    void node.stop().then(() => {
      if (this.#stopped) return void node.start()
      change()
      this.#cluster.time.schedule(
        () => {
          this.#cluster.network.alias(node.address, node.address)
          void node.start()
        },
        this.#random.between(1000, 20_000)
      )
    })
  }

  #addresses(): readonly string[] {
    return [this.#options.cluster, this.#cluster].flatMap(({ nodes }) =>
      nodes.map(({ address }) => address)
    )
  }
}
