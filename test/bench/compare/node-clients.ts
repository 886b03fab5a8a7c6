/** The workloads `node-put` and `node-get`, which reach each store through its usual client for Node.js. */
import { randomBytes, randomInt } from 'node:crypto'
import { Client, types } from 'cassandra-driver'
import { Etcd3 } from 'etcd3'
import { keyName } from '../../../cli/bench/keys.ts'
import { AnnealClient } from '../../../client/index.ts'
import type { RunReport } from '../measure-run.ts'
import { expectAnswer, measureClosedLoop } from './closed-loop.ts'

interface NodePlan {
  readonly store: string
  readonly addresses: readonly string[]
  readonly bucket?: string
  readonly operation: string
  readonly keys: number
  readonly keysPerBatch: number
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
  const put = (key: string) => client.put(key, randomBytes(plan.valueBytes))
  const get = async (key: string) => {
    expectAnswer((await client.get(key))?.length === plan.valueBytes)
  }
  const operate = plan.operation === 'node-put' ? put : get
  try {
    // The first request connects and prepares its statement.
    await operate(keyName(0))
    return await measureClosedLoop(plan, pids, signal, () => operate(keyName(randomInt(plan.keys))))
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
