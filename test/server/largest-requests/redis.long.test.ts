/** Sends every Redis command at the largest count of each thing that it accepts. The node must live, and serve other clients meanwhile. */
import { test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { nodeSettings } from './probe.ts'
import { testRedisCommands } from './redis.ts'

test('the largest Redis commands', async (t) => {
  const cluster = await ClusterProcess.start({ nodes: 1, servesRedis: true, set: nodeSettings })
  t.after(() => cluster.stop())
  await testRedisCommands(t, cluster.node(1))
})
