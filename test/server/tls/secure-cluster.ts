import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { AnnealClient, type TlsOptions } from '../../../client/index.ts'
import { transportFor } from '../../../client/transport.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { ServerProcess } from '../../processes/harness/server-process.ts'
import { pathsIn } from './certificates.ts'

/** How clients reach the cluster. A test changes it as it goes. */
export interface Access {
  scheme: 'http' | 'https'
  tls: TlsOptions
  token?: string
}

/** A node with TLS files of its own. */
export class SecureNode extends ServerProcess {
  readonly paths: ReturnType<typeof pathsIn>
  readonly #access: Access

  constructor(settings: ServerProcess['settings'], directory: string, access: Access) {
    super(settings)
    this.paths = pathsIn(directory, settings.id)
    this.#access = access
  }

  override get url(): string {
    return `${this.#access.scheme}://${this.settings.http}`
  }

  get tlsSettings(): string[] {
    return Object.entries(this.paths).map(([name, path]) => `tls.${name}=${path}`)
  }

  /** A new client, and so a new connection. */
  get client(): AnnealClient {
    const { tls, token } = this.#access
    return new AnnealClient({ nodes: [this.url], tls, token, timeoutMs: 60_000, ringAware: false })
  }

  override async readiness(): Promise<number> {
    const answer = await transportFor(this.#access.tls)(`${this.url}/readyz`).catch(() => null)
    return answer?.status ?? 0
  }

  async metric(series: string): Promise<number> {
    const { body } = await transportFor(this.#access.tls)(`${this.url}/metrics`)
    const text = new TextDecoder().decode(body)
    const line = text.split('\n').find((one) => one.startsWith(`${series} `))
    return Number(line?.slice(series.length))
  }

  /** Sends SIGHUP, and returns the log line of each listener. */
  async reload() {
    const from = this.log.length
    const lines = () => this.log.slice(from).filter(({ msg }) => /^TLS (files )?reload/.test(msg))
    this.signal('SIGHUP')
    await this.until('reloaded', () => new Set(lines().map((line) => line['listener'])).size === 2)
    return lines()
  }
}

/** Three nodes that are not started yet. */
export async function threeNodes(access: Access) {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-tls-'))
  const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`)
  const seeds = addresses.slice(3)
  const set = ['cluster.expectedNodes=3', 'cluster.partitions=16', 'http.drainMs=2000']
  const nodes = seeds.map((peer, index) => {
    const id = `n${index + 1}`
    const settings = { id, data: join(directory, id), http: addresses[index] ?? '', peer, seeds }
    return new SecureNode({ ...settings, set }, directory, access)
  })
  const settled = async () => {
    for (const node of nodes) {
      await node.waitReady()
      const seesAll = async () => (await node.client.status()).cluster.members.every(({ up }) => up)
      await node.until('sees all nodes up', seesAll)
    }
  }
  const stop = async () => {
    await Promise.all(nodes.map((node) => node.end('SIGKILL')))
    await rm(directory, { recursive: true, force: true })
  }
  return { nodes, directory, settled, stop }
}

/**
 * Counts up keys without failover or retries. Each write carries a context from another node, and a lost or repeated
 * write would show as a wrong value or as siblings.
 */
export class Load {
  /** The nodes that get requests, as in a load balancer. */
  readonly serving: Set<SecureNode>
  readonly #clients = new Map<string, AnnealClient>()
  readonly #failures: unknown[] = []
  readonly #rounds = [0, 0, 0, 0]
  readonly #running: Promise<void>[]
  #isStopped = false

  constructor(nodes: readonly SecureNode[]) {
    this.serving = new Set(nodes)
    this.#running = this.#rounds.map((_, worker) => this.#run(worker))
  }

  /** Resolves once every worker has made further rounds on every node. Throws if any request has failed. */
  async progress(): Promise<void> {
    const goals = this.#rounds.map((rounds) => rounds + 7)
    const isBehind = () => goals.some((goal, worker) => (this.#rounds[worker] ?? 0) < goal)
    while (isBehind() && this.#failures.length === 0) await sleep(20)
    assert.deepEqual(this.#failures, [])
  }

  /** Resolves with the number of requests. */
  async stop(): Promise<number> {
    this.#isStopped = true
    await Promise.all(this.#running)
    return 2 * this.#rounds.reduce((sum, rounds) => sum + rounds)
  }

  async #run(worker: number): Promise<void> {
    try {
      for (let round = 0; !this.#isStopped; round++) {
        const read = await this.#client(worker, round).get('load', `k${worker}`)
        const value = read.kind === 'value' ? new TextDecoder().decode(read.value) : read.kind
        assert.equal(value, round === 0 ? 'missing' : `${round}`)
        const { context } = read
        await this.#client(worker, round + 1).put('load', `k${worker}`, `${round + 1}`, { context })
        this.#rounds[worker] = round + 1
        await sleep(25)
      }
    } catch (thrown) {
      this.#failures.push(thrown)
    }
  }

  /** Worker 0 opens a connection for every request. The others keep theirs while the URL stays the same. */
  #client(worker: number, turn: number): AnnealClient {
    const node = [...this.serving][(worker + turn) % this.serving.size]
    assert.ok(node !== undefined)
    if (worker === 0) return node.client
    const client = this.#clients.get(node.url) ?? node.client
    this.#clients.set(node.url, client)
    return client
  }
}
