import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor, waitForMembers } from '../../../cli/common/wait-for.ts'
import { NodeProcess } from '../../../cli/demo/node-process.ts'
import {
  addressesIn,
  launcherIn,
  Network,
  type Path
} from '../../processes/harness/network/network.ts'
import type { ClusterOptions, Watcher } from '../cluster.ts'

const healthPollMs = 5000

export const regionNames = ['eu', 'us', 'ap', 'sa', 'af']
const copiesMax = 3

export interface RegionalOptions extends ClusterOptions {
  readonly regions: number
  readonly nodesPerRegion: number
}

/** The quality of the lines between regions. Loss applies to each direction. */
export interface LineQuality {
  readonly roundTripMs: number
  readonly jitterMs: number
  readonly lossPercent: number
}

export interface RegionalNode {
  readonly region: string
  readonly process: NodeProcess
}

/** A running cluster with one network namespace for each region. */
export class RegionalCluster {
  readonly members: readonly RegionalNode[]
  readonly nodes: readonly NodeProcess[]
  readonly regions: readonly string[]
  readonly #network: Network

  constructor(options: RegionalOptions, network: Network) {
    this.regions = regionNames.slice(0, options.regions)
    this.members = createNodes(options, this.regions)
    this.nodes = this.members.map(({ process }) => process)
    this.#network = network
  }

  /** The URLs of all nodes, or of those in one region. */
  urls(region?: string): string[] {
    const members = this.members.filter((one) => region === undefined || one.region === region)
    return members.map(({ process }) => process.url)
  }

  /** Drops all packets between a region and the others. */
  cutOff(region: string): Promise<void> {
    const site = this.regions.indexOf(region) + 1
    return this.#network.set({ cut: this.#paths().filter((path) => path.includes(site)) })
  }

  degradeLines({ roundTripMs, jitterMs, lossPercent }: LineQuality): Promise<void> {
    const rules = { delayMs: roundTripMs / 2, jitterMs, loss: lossPercent / 100 }
    return this.#network.set({ slow: this.#paths(), ...rules })
  }

  restoreLines(): Promise<void> {
    return this.#network.set({})
  }

  /** The packets and bytes that each region has sent to the others. */
  sent() {
    return Promise.all(this.regions.map((_, index) => this.#network.sentBy(index + 1)))
  }

  #paths(): Path[] {
    const sites = this.regions.map((_, index) => index + 1)
    return sites.flatMap((from) => sites.flatMap((to): Path[] => (from === to ? [] : [[from, to]])))
  }
}

/** Runs `work` on a new cluster, then stops it. `options.directory` must be empty, and the caller removes it. */
export async function withRegions<T>(
  options: RegionalOptions,
  { progress, signal }: Watcher,
  work: (cluster: RegionalCluster) => Promise<T>
): Promise<T> {
  const network = await Network.create(options.regions)
  const cluster = new RegionalCluster(options, network)
  progress(`starting ${cluster.nodes.length} nodes in ${cluster.regions.join(', ')}`)
  try {
    await Promise.all(cluster.nodes.map((node) => node.start(signal)))
    await waitForMembers(cluster.nodes, signal)
    // Twelve nodes that start together keep two cores so busy that a request would time out. So would frequent questions.
    await waitFor('the cluster to be healthy', signal, async () => {
      await sleep(healthPollMs, undefined, { signal })
      return (await cluster.nodes[0]?.client.status())?.overview?.health.state === 'healthy'
    })
    return await work(cluster)
  } finally {
    await Promise.all(cluster.nodes.map((node) => node.stop('SIGKILL')))
    await network.remove(options.regions)
  }
}

function createNodes(options: RegionalOptions, regions: readonly string[]): RegionalNode[] {
  const { program, directory, nodesPerRegion } = options
  const copies = Math.min(copiesMax, nodesPerRegion)
  const seeds = regions.map((_, index) => addressesIn(index + 1).peer).join(',')
  const env = {
    ANNEAL_LOG__LEVEL: 'warn',
    ANNEAL_REPLICATION__R: 'local_quorum',
    ANNEAL_REPLICATION__W: 'local_quorum',
    // The user's settings reach the nodes, so that their cost can be measured.
    ...process.env,
    // No other machine can reach these namespaces.
    ANNEAL_CLUSTER__INSECURE: 'true',
    ANNEAL_HTTP__AUTH__OPEN: 'true',
    ANNEAL_CLUSTER__EXPECTED_NODES: String(regions.length * nodesPerRegion),
    ANNEAL_REPLICATION__REGIONS: regions.map((region) => `${region}=${copies}`).join(',')
  }
  return regions.flatMap((region, index) =>
    Array.from({ length: nodesPerRegion }, (_, number) => {
      const id = `${region}${number + 1}`
      const flags = {
        id,
        region,
        seeds,
        data: join(directory, id),
        ...addressesIn(index + 1, number)
      }
      const launcher = launcherIn(index + 1)
      return { region, process: new NodeProcess({ program, flags, env, launcher }) }
    })
  )
}
