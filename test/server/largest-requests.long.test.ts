/** Sends every request at the largest count of each thing that it accepts. The node must live, and serve other clients meanwhile. */
import { after, test } from 'node:test'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { sendLargestHttpRequests } from './largest-requests/http.ts'
import { testRedisCommands } from './largest-requests/redis.ts'

const set = ['replication.n=1', 'storage.memory=512MiB']
const cluster = await ClusterProcess.start({ nodes: 1, servesRedis: true, set })
after(() => cluster.stop())
const node = cluster.node(1)

test('Redis commands', (t) => testRedisCommands(t, node))

test('HTTP', (t) => sendLargestHttpRequests(t, set))
