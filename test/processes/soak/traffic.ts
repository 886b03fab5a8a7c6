import { createClient } from '@redis/client'
import { bearer, rootToken } from '../harness/root-token.ts'
import type { SoakCluster, SoakNode } from './soak-cluster.ts'

const timeoutMs = 30_000
const commandsPerConnection = 200

interface SendOptions {
  readonly json?: unknown
  readonly context?: string | null
  readonly token?: string
  readonly node?: SoakNode
}

/** Sends requests to the nodes in turn, and times them. It never repeats one, so each outcome is known or counts as unknown. */
export class Traffic {
  /** The token of requests that name no other. */
  token = rootToken
  readonly #nodes: SoakCluster['nodes']
  readonly #connections = new Map<SoakNode, ReturnType<typeof connect>>()
  #latencies: number[] = []
  #failures = 0
  #turn = 0

  constructor(nodes: SoakCluster['nodes']) {
    this.#nodes = nodes
  }

  nextNode(): SoakNode {
    const serving = this.#nodes.filter(({ isInService }) => isInService)
    return serving[this.#turn++ % serving.length] ?? this.#nodes[0]
  }

  /** Returns the milliseconds of all requests since the previous call, and how many of them failed. */
  takeTimes(): { latencies: number[]; failures: number } {
    const taken = { latencies: this.#latencies, failures: this.#failures }
    this.#latencies = []
    this.#failures = 0
    return taken
  }

  /** Rejects unless the status is 2xx or among `expected`. */
  http(method: string, path: string, options: SendOptions = {}, expected: readonly number[] = []) {
    const { json, context, token = this.token, node = this.nextNode() } = options
    return this.#timed(async () => {
      const answer = await fetch(node.url + path, {
        method,
        body: json === undefined ? null : JSON.stringify(json),
        headers: {
          ...bearer(token),
          ...(json !== undefined && { 'Content-Type': 'application/json' }),
          ...(context && { 'Causal-Context': context })
        },
        signal: AbortSignal.timeout(timeoutMs)
      })
      const { ok, status, headers } = answer
      const text = await answer.text()
      if (!ok && !expected.includes(status)) throw new Error(`${method} ${path}: ${status} ${text}`)
      return { status, text, context: headers.get('Causal-Context') }
    })
  }

  /** Rejects on an error reply. A connection is replaced after a failure, and also now and then, as in an application. */
  redis(...words: string[]): Promise<unknown> {
    const node = this.nextNode()
    const connection = this.#connections.get(node) ?? connect(node, this.token)
    this.#connections.set(node, connection)
    const retire = () => {
      if (this.#connections.get(node) !== connection) return
      this.#connections.delete(node)
      // Commands in progress may still finish.
      setTimeout(() => connection.client.isOpen && connection.client.destroy(), timeoutMs)
    }
    if (++connection.commands === commandsPerConnection) retire()
    return this.#timed(async () => {
      const late = Promise.withResolvers<never>()
      const timer = setTimeout(() => late.reject(new Error('no Redis reply in time')), timeoutMs)
      try {
        const reply = connection.ready.then(() => connection.client.sendCommand(words))
        return await Promise.race([reply, late.promise])
      } catch (error) {
        retire()
        throw error
      } finally {
        clearTimeout(timer)
      }
    })
  }

  async #timed<T>(request: () => Promise<T>): Promise<T> {
    const startMs = performance.now()
    try {
      return await request()
    } catch (error) {
      this.#failures++
      throw error
    } finally {
      this.#latencies.push(performance.now() - startMs)
    }
  }
}

function connect({ redisPort }: SoakNode, password: string) {
  const client = createClient({
    socket: { host: '127.0.0.1', port: redisPort, reconnectStrategy: false },
    password
  })
  // The commands of a broken connection reject.
  client.on('error', () => {})
  return { client, ready: client.connect(), commands: 0 }
}
