/** The workloads `node-put` and `node-get`, which reach each store through its usual client for Node.js. */
import { randomBytes, randomInt } from 'node:crypto'
import { Client, types } from 'cassandra-driver'
import { Etcd3 } from 'etcd3'
import { build as buildHistogram } from 'hdr-histogram-js'
import { keyName } from '../../../cli/bench/keys.ts'
import { type ErrorCounts, loadResultOf } from '../../../cli/bench/run-load.ts'
import { AnnealClient } from '../../../client/index.ts'
import { messageOf } from '../../../core/errors.ts'
import { measureRun, type RunReport } from '../measure-run.ts'

interface NodePlan {
  readonly store: string
  readonly addresses: readonly string[]
  readonly bucket?: string
  readonly operation: string
  readonly keys: number
  readonly valueBytes: number
  readonly inFlight: number
  readonly durationMs?: number
}

interface NodeClient {
  put(key: string, value: Buffer): Promise<unknown>
  get(key: string): Promise<Uint8Array | null>
  close(): unknown
}

/** Runs a closed loop in this process, so that the code of a client stays compiled from one turn to the next. */
export async function measureNodeClient(
  plan: NodePlan,
  pids: readonly number[],
  signal: AbortSignal
): Promise<RunReport> {
  const client = await connect(plan)
  const latencies = buildHistogram()
  const errors: ErrorCounts = {}
  const put = (key: string) => client.put(key, randomBytes(plan.valueBytes))
  const get = async (key: string) => {
    if ((await client.get(key))?.length !== plan.valueBytes) throw new Error('wrong_answer')
  }
  const operate = plan.operation === 'node-put' ? put : get
  const drive = async (endMs: number): Promise<void> => {
    for (let sentMs = performance.now(); sentMs < endMs; sentMs = performance.now()) {
      signal.throwIfAborted()
      try {
        await operate(keyName(randomInt(plan.keys)))
        latencies.recordValue(Math.round((performance.now() - sentMs) * 1000))
      } catch (error) {
        errors[messageOf(error)] = (errors[messageOf(error)] ?? 0) + 1
      }
    }
  }
  try {
    // The first request connects and prepares its statement.
    await operate(keyName(0))
    return await measureRun(pids, async () => {
      const startMs = performance.now()
      const endMs = startMs + (plan.durationMs ?? 0)
      await Promise.all(Array.from({ length: plan.inFlight }, () => drive(endMs)))
      return loadResultOf(latencies, (performance.now() - startMs) / 1000, errors)
    })
  } finally {
    await client.close()
  }
}

async function connect({ store, addresses, bucket = '' }: NodePlan): Promise<NodeClient> {
  if (store === 'anneal') return connectAnneal(addresses, bucket)
  return store === 'etcd' ? connectEtcd(addresses) : connectCassandra(addresses)
}

function connectAnneal(addresses: readonly string[], bucket: string): NodeClient {
  const client = new AnnealClient({ nodes: addresses.map((address) => `http://${address}`) })
  return {
    put: (key, value) => client.put(bucket, key, value),
    async get(key) {
      const found = await client.get(bucket, key)
      return found.kind === 'value' ? found.value : null
    },
    close() {}
  }
}

/** Connects to the leader, which saves each request a hop. */
async function connectEtcd(addresses: readonly string[]): Promise<NodeClient> {
  for (const hosts of addresses) {
    const client = new Etcd3({ hosts })
    const { leader, header } = await client.maintenance.status()
    if (leader === header.member_id) {
      return {
        put: (key, value) => client.put(key).value(value).exec(),
        get: (key) => client.get(key).buffer(),
        close: () => client.close()
      }
    }
    client.close()
  }
  throw new Error('etcd has no leader')
}

/** By default, the driver sends a prepared statement to a replica of its key. */
function connectCassandra(addresses: readonly string[]): NodeClient {
  const client = new Client({
    contactPoints: [...addresses],
    protocolOptions: { port: Number(addresses[0]?.split(':')[1]) },
    localDataCenter: 'one',
    keyspace: 'bench',
    queryOptions: { prepare: true, consistency: types.consistencies.quorum }
  })
  return {
    put: (key, value) => client.execute('INSERT INTO kv (key, value) VALUES (?, ?)', [key, value]),
    async get(key) {
      const result = await client.execute('SELECT value FROM kv WHERE key = ?', [key])
      return result.first()?.get('value') ?? null
    },
    close: () => client.shutdown()
  }
}
