import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import type { ConfigFlags } from '../../../server/config/config-layers.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import { canSharePorts, processCount } from '../../../server/config/processes.ts'
import { leftMark, planHost, processNumbers } from '../../../server/supervisor/host-plan.ts'

const mebi = 1024 * 1024
const onLinux = { skip: !canSharePorts }
const load = (flags: ConfigFlags) => loadConfig({ flags, env: {}, readFile: () => '' })

test(
  'each process gets its own id, directory and ports, and a share of the budgets',
  onLinux,
  async () => {
    const set = ['storage.memory=1GiB', 'repair.maxBytesPerSecond=8MiB']
    const plan = await planHost(load({ data: '/data', processes: '2', set }), [1, 2])
    assert.deepEqual(
      plan.map(({ config: { node } }) => [node.id, node.host, node.data, node.http, node.peer]),
      [
        ['n1', 'n1', '/data', '127.0.0.1:8811', '127.0.0.1:9801'],
        ['n1.2', 'n1', '/data/process-2', '127.0.0.1:8821', '127.0.0.1:9811']
      ]
    )
    for (const { config, sharedHttp } of plan) {
      assert.equal(sharedHttp, '127.0.0.1:8801')
      assert.equal(config.storage.memory, 512 * mebi)
      assert.equal(config.repair.maxBytesPerSecond, 4 * mebi)
      assert.deepEqual(config.seeds, ['127.0.0.1:9801', '127.0.0.1:9811'])
      assert.equal(config.cluster.expectedNodes, 1)
    }
  }
)

test('a host with other seeds founds no cluster by itself', onLinux, async () => {
  const plan = await planHost(load({ processes: '2', seeds: '127.0.0.1:9802' }), [1, 2])
  for (const { config } of plan) assert.equal(config.cluster.expectedNodes, 0)
})

test('a host that other machines can reach founds no cluster by itself', onLinux, async () => {
  for (const address of ['node.peer=0.0.0.0:9801', 'node.advertisePeer=10.0.0.1:9801']) {
    const set = [address, 'cluster.insecure=true']
    const plan = await planHost(load({ processes: '2', set }), [1, 2])
    for (const { config } of plan) assert.equal(config.cluster.expectedNodes, 0)
  }
})

test('a surplus process runs until it has left, and never joins', onLinux, async (t) => {
  const data = mkdtempSync(join(tmpdir(), 'anneal-plan-'))
  t.after(() => rmSync(data, { recursive: true }))
  for (const name of ['process-2', 'process-3', 'process-4']) mkdirSync(join(data, name))
  writeFileSync(join(data, 'process-3', leftMark), '')
  const config = load({ data, processes: '2', set: ['cluster.autoJoin=true'] })
  assert.deepEqual(processNumbers(config), [1, 2, 4])
  const plan = await planHost(config, [1, 2, 4])
  assert.deepEqual(plan[0]?.surplus, ['n1.4'])
  assert.deepEqual(
    plan.map((one) => one.config.cluster.autoJoin),
    [true, true, false]
  )
})

test('auto starts no more processes than the memory allows', () => {
  assert.equal(processCount(load({ processes: 'auto', set: ['storage.memory=300MiB'] })), 1)
})

test('settings that do not allow the processes are refused', onLinux, () => {
  const refuses = (flags: ConfigFlags, message: RegExp) =>
    assert.throws(() => load({ processes: '4', ...flags }), message)
  refuses({ peer: '127.0.0.1:8821' }, /port 8821 would be both/)
  refuses({ http: '127.0.0.1:65500' }, /would need port 65540/)
  refuses({ set: ['storage.memory=256MiB'] }, /too little for 4 processes/)
  refuses({ id: 'n'.repeat(63) }, /over 64 characters/)
})
