import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from './free-ports.ts'
import { bearer, rootToken } from './root-token.ts'
import { ServerProcess } from './server-process.ts'

export { freePorts }

export interface ClusterSettings {
  readonly nodes?: number
  /** Default: 16, which keeps test clusters cheap. */
  readonly partitions?: number
  /** For every node, as after `--set`. */
  readonly set?: readonly string[]
  /** Environment variables for every node. */
  readonly env?: Readonly<Record<string, string>>
  /** Gives the nodes the root token `rootToken`, in the file `root-token` of the directory. */
  readonly needsTokens?: boolean
  /** Gives each node a port for Redis clients. */
  readonly servesRedis?: boolean
  /** Another build to run. */
  readonly program?: string
}

/** A cluster of `anneal start` processes with a temporary data directory. */
export class ClusterProcess {
  readonly nodes: readonly ServerProcess[]
  readonly directory: string
  readonly seeds: readonly string[]

  private constructor(nodes: readonly ServerProcess[], directory: string) {
    this.nodes = nodes
    this.directory = directory
    this.seeds = nodes.map(({ settings }) => settings.peer)
  }

  /** Resolves once every node is ready and sees all others up. `stop` must be called, whatever happens. */
  static async start(settings: ClusterSettings = {}): Promise<ClusterProcess> {
    const { nodes = 3, partitions = 16, set = [], program } = settings
    const directory = await mkdtemp(join(tmpdir(), 'anneal-cluster-'))
    const addresses = (await freePorts(nodes * (settings.servesRedis ? 3 : 2))).map(
      (port) => `127.0.0.1:${port}`
    )
    const peers = addresses.slice(nodes, 2 * nodes)
    const tokenFile = join(directory, 'root-token')
    const auth = settings.needsTokens ? [`http.auth.rootTokenFile=${tokenFile}`] : []
    if (settings.needsTokens) await writeFile(tokenFile, `${rootToken}\n`)
    const processes = peers.map((peer, index) => {
      const id = `n${index + 1}`
      const http = addresses[index] ?? ''
      const shape = [`cluster.expectedNodes=${nodes}`, `cluster.partitions=${partitions}`]
      const data = join(directory, id)
      const all = [...shape, ...auth, ...set]
      const redis = addresses[2 * nodes + index]
      return new ServerProcess(
        { id, data, http, peer, redis, seeds: peers, set: all, env: settings.env ?? {} },
        program
      )
    })
    const cluster = new ClusterProcess(processes, directory)
    try {
      for (const node of processes) node.spawn()
      await cluster.settled()
    } catch (error) {
      await cluster.stop()
      throw error
    }
    return cluster
  }

  get urls(): readonly string[] {
    return this.nodes.map(({ url }) => url)
  }

  /** The node with this position, counted from 1 as in its id. */
  node(number: number): ServerProcess {
    const node = this.nodes[number - 1]
    if (node === undefined) throw new RangeError(`there is no node ${number}`)
    return node
  }

  others(node: ServerProcess): readonly ServerProcess[] {
    return this.nodes.filter((other) => other !== node)
  }

  /** Resolves once every running node is ready and sees every other running node up, and the rest down. */
  async settled(): Promise<void> {
    const running = this.nodes.filter((node) => node.isRunning)
    const wanted = running.map(({ id }) => id).sort()
    await Promise.all(running.map((node) => node.waitReady()))
    const sees = async (node: ServerProcess) => {
      const up = (await membersOf(node)).filter((member) => member.up).map(({ id }) => id)
      return up.sort().join() === wanted.join()
    }
    for (const node of running) await node.until(`sees ${wanted} up`, () => sees(node))
  }

  /** Kills every process and removes the data. */
  async stop(): Promise<void> {
    await Promise.all(
      this.nodes.map((node) => {
        node.signal('SIGCONT')
        return node.end('SIGKILL')
      })
    )
    await rm(this.directory, { recursive: true, force: true })
  }
}

export interface MemberSeen {
  readonly id: string
  readonly state: string
  readonly up: boolean
}

/** The members as this node sees them. */
export async function membersOf(node: ServerProcess): Promise<readonly MemberSeen[]> {
  const answer = await fetch(`${node.url}/admin/status`, { headers: bearer(rootToken) })
  const status = (await answer.json()) as { cluster: { members: MemberSeen[] } }
  return status.cluster.members
}
