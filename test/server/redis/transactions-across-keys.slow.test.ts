import assert from 'node:assert/strict'
import { test } from 'node:test'
import { run } from '../../cli/fake-terminal.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { redisClient } from './redis-client.ts'

test('transactions with several keys run, and are counted and reported', async (t) => {
  const cluster = await ClusterProcess.start({ nodes: 1, servesRedis: true })
  t.after(() => cluster.stop())
  const node = cluster.node(1)
  const send = await redisClient(t, node)
  await send('MULTI', 'SET a 1', 'INCR a', 'EXEC', 'MSET a 1 b 1')
  await send('MULTI', 'DECR a', 'INCR b', 'EXEC', 'MULTI', 'MGET a b', 'EXEC')
  assert.deepEqual(await send('GET a', 'GET b'), ['0', '2'])
  const metrics = await (await fetch(`${node.url}/metrics`)).text()
  assert.match(metrics, /^anneal_redis_transactions_across_keys_total 2$/m)
  await node.until('reports them', async () => {
    const { stdout } = await run(['doctor', '--node', node.url])
    return /^note +transactions +n1 has run 2 Redis transactions/m.test(stdout)
  })
})

test('a setting refuses transactions with several keys, and they change nothing', async (t) => {
  const set = ['redis.multiAcrossKeys=refuse']
  const cluster = await ClusterProcess.start({ nodes: 1, servesRedis: true, set })
  t.after(() => cluster.stop())
  const send = await redisClient(t, cluster.node(1))
  assert.equal((await send('MULTI', 'SET a 1', 'INCR a', 'EXEC')).at(-1), '*2 +OK :2')
  for (const commands of [['DECR a', 'INCR b'], ['DECR a', 'SELECT 1', 'INCR a'], ['MSET a 0 b 0']])
    assert.match((await send('MULTI', ...commands, 'EXEC')).at(-1) ?? '', /^-ERR .*multiAcrossKeys/)
  assert.deepEqual(await send('GET a', 'EXISTS b'), ['2', ':0'])
})
