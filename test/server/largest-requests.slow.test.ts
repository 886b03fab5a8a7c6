/** Sends every request at the largest count of each thing that it accepts. The node must live, and serve other clients meanwhile. */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { ClusterProcess } from '../support/cluster-process.ts'
import { sendLargestHttpRequests } from './largest-requests/http.ts'
import { whileOthersAreServed } from './largest-requests/probe.ts'
import { redisClient } from './redis/redis-client.ts'

const set = ['replication.n=1', 'storage.memory=512MiB']
const cluster = await ClusterProcess.start({ nodes: 1, servesRedis: true, set })
after(() => cluster.stop())
const node = cluster.node(1)

test('Redis: PING', async (t) => {
  const send = await redisClient(t, node)
  assert.deepEqual(await whileOthersAreServed(node, () => send('PING')), ['+PONG'])
})

test('HTTP', (t) => sendLargestHttpRequests(t, set))
