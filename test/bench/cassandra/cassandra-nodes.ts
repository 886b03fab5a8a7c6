import { randomBytes } from 'node:crypto'
import { rmSync } from 'node:fs'
import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client, policies, types } from 'cassandra-driver'
import { keyName } from '../../../cli/bench/keys.ts'
import { waitFor } from '../../../cli/common/wait-for.ts'
import { batches, consecutive } from '../../../core/lists.ts'
import { forEachAtOnce } from '../../../core/waiting.ts'
import { withAnyPorts } from '../../../server/process/any-port.ts'
import type { Watcher } from '../cluster.ts'
import { keyCount, requestLimitMs, type Send } from '../illness/open-loop.ts'
import { CassandraProcess, type CassandraTuning } from './cassandra-process.ts'
import type { KeyRange, RepairedStore, RepairMode, StoreOptions } from './repaired-store.ts'

const hosts = ['127.0.0.1', '127.0.0.2', '127.0.0.3']
const { one, quorum } = types.consistencies
const { AllowListPolicy, RoundRobinPolicy } = policies.loadBalancing
export const replication = "replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
/** Each keyspace has one table, `kv`. The load has a keyspace of its own, which is not repaired. */
type Keyspace = 'repaired' | 'load'
const sampledKeysMax = 100
const reconnectMs = 1000
/** Cassandra refuses a batch of more than 50 KiB, and adds about `rowBytes` to each value. */
const batchBytes = 20_000
const rowBytes = 100
const batchesInFlight = 4
/** A node that is busy with its start or a compaction answers slowly. */
const setUpRequestMs = 60_000

type Nodes = readonly [CassandraProcess, CassandraProcess, CassandraProcess]

/** Runs `work` on three new nodes of Cassandra, and then removes them. `jars` is the folder with its jar files. */
export async function withCassandra<T>(
  jars: string,
  tuning: CassandraTuning,
  options: StoreOptions,
  { progress, signal }: Watcher,
  work: (store: CassandraStore) => Promise<T>
): Promise<T> {
  progress('starting 3 nodes of Cassandra')
  const data = await mkdtemp(join(options.directory, 'anneal-bench-'))
  const addresses = await withAnyPorts(Array(5).fill('127.0.0.1:0'))
  const [clientPort = 0, peerPort = 0, ...jmxPorts] = addresses.map((address) =>
    Number(address.split(':')[1])
  )
  const nodeAt = (index: number) =>
    new CassandraProcess({
      jars,
      tuning,
      folder: join(data, `n${index + 1}`),
      host: hosts[index] ?? '',
      hosts,
      clientPort,
      peerPort,
      jmxPort: jmxPorts[index] ?? 0
    })
  const nodes: Nodes = [nodeAt(0), nodeAt(1), nodeAt(2)]
  const store = new CassandraStore(nodes, clientPort, options, signal)
  const removeData = () => rmSync(data, { recursive: true, force: true, maxRetries: 3 })
  const onExit = (): void => {
    for (const node of nodes) void node.kill()
    removeData()
  }
  process.on('exit', onExit)
  try {
    for (const node of nodes) node.spawn()
    await store.connect()
    return await work(store)
  } finally {
    await store.disconnect()
    await Promise.all(nodes.map((node) => node.kill()))
    removeData()
    process.off('exit', onExit)
  }
}

class CassandraStore implements RepairedStore {
  readonly name = 'Cassandra'
  readonly #nodes: Nodes
  readonly #clientPort: number
  readonly #options: StoreOptions
  readonly #signal: AbortSignal
  /** By the index of a node, a client that talks only to that node. */
  readonly #clients = new Map<number, Client>()

  constructor(nodes: Nodes, clientPort: number, options: StoreOptions, signal: AbortSignal) {
    this.#nodes = nodes
    this.#clientPort = clientPort
    this.#options = options
    this.#signal = signal
  }

  pids(): readonly number[] {
    return this.#nodes.map(({ pid }) => pid)
  }

  /** The addresses for clients. */
  get addresses(): readonly string[] {
    return this.#nodes.map(({ host }) => `${host}:${this.#clientPort}`)
  }

  /** Changes the schema, and waits until all nodes agree on it. */
  readonly define = async (statement: string): Promise<void> => {
    await this.#client(0).execute(statement)
    const versionOf = async (client: Client) =>
      String(
        (await client.execute('SELECT schema_version FROM system.local'))
          .first()
          .get('schema_version')
      )
    await waitFor('the nodes of Cassandra to agree on the schema', this.#signal, async () => {
      return new Set(await Promise.all([...this.#clients.values()].map(versionOf))).size === 1
    })
  }

  async fill(): Promise<void> {
    const { define } = this
    for (const keyspace of ['repaired', 'load']) {
      // The fill is not measured, so it skips the commit log.
      await define(`CREATE KEYSPACE ${keyspace} WITH ${replication} AND durable_writes = false`)
      await define(
        `CREATE TABLE ${keyspace}.kv (key text PRIMARY KEY, value blob) WITH read_repair = 'NONE' AND speculative_retry = 'NONE'`
      )
    }
    await define("ALTER TABLE load.kv WITH speculative_retry = '99p'")
    await this.#write('repaired', { firstKey: 0, keys: this.#options.keys })
    await this.#write('load', { firstKey: 0, keys: keyCount })
    for (const keyspace of ['repaired', 'load']) {
      await define(`ALTER KEYSPACE ${keyspace} WITH ${replication} AND durable_writes = true`)
    }
    for (const node of this.#nodes) await node.nodetool('flush')
  }

  async makeStale(range: KeyRange): Promise<void> {
    const third = this.#nodes[2]
    await third.nodetool('drain')
    await this.#client(2).shutdown()
    this.#clients.delete(2)
    await third.kill()
    await this.#write('repaired', range)
    third.spawn()
    await this.connect()
  }

  /** Compares a sample of the range between the first node and the third. */
  async isStale({ firstKey, keys }: KeyRange): Promise<boolean> {
    const step = Math.ceil(keys / sampledKeysMax)
    for (let key = firstKey; key < firstKey + keys; key += step) {
      const written = await this.#get(0, 'repaired', key, one)
      if (!written.equals(await this.#get(2, 'repaired', key, one))) return true
    }
    return false
  }

  /** The time stamps of nodetool's output leave out the start of its JVM. */
  async repair(mode: RepairMode): Promise<number> {
    const flags = mode === 'full' ? ['--full'] : []
    const output = await this.#nodes[2].nodetool('repair', ...flags, 'repaired')
    const timeOf = (event: string): number => {
      const stamp = new RegExp(`^\\[(.+?)\\] ${event}`, 'm').exec(output)?.[1]
      if (stamp === undefined) throw new Error(`nodetool did not print "${event}":\n${output}`)
      return Date.parse(stamp.replace(' ', 'T').replace(',', '.'))
    }
    return (timeOf('Repair completed successfully') - timeOf('Starting repair')) / 1000
  }

  readonly send: Send = ({ operation, key, node }) =>
    operation === 'get' ? this.#get(node, 'load', key, quorum) : this.#put(node, 'load', key)

  async disconnect(): Promise<void> {
    await Promise.all([...this.#clients.values()].map((client) => client.shutdown()))
  }

  /** Waits until each node serves clients and considers the others up. */
  async connect(): Promise<void> {
    for (const [index, node] of this.#nodes.entries()) {
      await waitFor(`Cassandra at ${node.host} to see 3 nodes up`, this.#signal, async () => {
        for (const other of this.#nodes) other.assertRunning()
        if (!this.#clients.has(index) && !(await this.#open(index, node))) return false
        return (await node.nodetool('status')).match(/^UN /gm)?.length === hosts.length
      })
    }
  }

  /** Returns false if the node does not serve clients yet. */
  async #open(index: number, { host }: CassandraProcess): Promise<boolean> {
    const address = `${host}:${this.#clientPort}`
    const client = new Client({
      contactPoints: [host],
      protocolOptions: { port: this.#clientPort },
      socketOptions: { readTimeout: setUpRequestMs },
      policies: { loadBalancing: new AllowListPolicy(new RoundRobinPolicy(), [address]) }
    })
    try {
      await client.connect()
      this.#clients.set(index, client)
      return true
    } catch {
      await client.shutdown()
      await sleep(reconnectMs)
      return false
    }
  }

  #client(index: number): Client {
    const client = this.#clients.get(index)
    if (client === undefined) throw new Error(`node ${index + 1} of Cassandra is not connected`)
    return client
  }

  /** Writes each key once, in batches through the first two nodes. A batch that times out is repeated. */
  async #write(keyspace: Keyspace, { firstKey, keys }: KeyRange): Promise<void> {
    const keysInBatch = Math.ceil(batchBytes / (this.#options.valueBytes + rowBytes))
    const options = { prepare: true, logged: false, consistency: quorum }
    let sent = 0
    const write = async (numbers: readonly number[]): Promise<void> => {
      this.#signal.throwIfAborted()
      const client = this.#client(sent++ % 2)
      const inserts = numbers.map((key) => this.#insertOf(keyspace, key))
      const send = () => client.batch(inserts, options)
      await send().catch(send).catch(send)
    }
    await forEachAtOnce(batches(consecutive(firstKey, keys), keysInBatch), batchesInFlight, write)
  }

  #put(node: number, keyspace: Keyspace, key: number): Promise<unknown> {
    const { query, params } = this.#insertOf(keyspace, key)
    const options = { prepare: true, consistency: quorum, readTimeout: requestLimitMs }
    return this.#client(node).execute(query, params, options)
  }

  #insertOf(keyspace: Keyspace, key: number) {
    return {
      query: `INSERT INTO ${keyspace}.kv (key, value) VALUES (?, ?)`,
      params: [keyName(key), randomBytes(this.#options.valueBytes)]
    }
  }

  async #get(node: number, keyspace: Keyspace, key: number, consistency: number): Promise<Buffer> {
    const result = await this.#client(node).execute(
      `SELECT value FROM ${keyspace}.kv WHERE key = ?`,
      [keyName(key)],
      { prepare: true, consistency, readTimeout: requestLimitMs }
    )
    return result.first().get('value')
  }
}
