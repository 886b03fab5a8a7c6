import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import type { RepairRunStatus } from '../../client/admin-types.ts'
import { hintsOf } from '../faults/node-admin.ts'
import { lwwBucket, Oracle } from '../faults/oracle.ts'
import { program } from '../house/program.ts'
import { SeededRandom } from '../sim/world/seeded-random.ts'
import { ClusterProcess } from '../support/cluster-process.ts'
import { describe as describeAnswer, get, put } from '../support/kv-client.ts'
import { ended, read, startRepair, treesOf } from '../support/repair-calls.ts'
import { runAnneal } from '../support/run-anneal.ts'
import type { ServerProcess } from '../support/server-process.ts'
import { lacksRelease, olderReleases, previousRelease, programOf } from './previous-release.ts'
import { UpgradeLoad } from './upgrade-load.ts'

// With only three nodes, each would replicate all keys and none would forward a write.
const nodes = 4
const paths = Array.from({ length: 60 }, (_, i) => `/kv/hinted/${i}`)
const writesBetween = 150
const waitSeconds = 300
/** Allows for a busy machine. A node that is down refuses a request at once. */
const requestTimeoutMs = 15_000

async function restart(
  node: ServerProcess,
  release: string,
  signal: NodeJS.Signals = 'SIGTERM'
): Promise<void> {
  assert.equal(await node.end(signal), signal === 'SIGTERM' ? 0 : signal, node.lastLines())
  node.program = release
  await node.start()
}

async function repair(node: ServerProcess): Promise<RepairRunStatus> {
  return ended(node, await startRepair(node), waitSeconds)
}

/** Whether all replicas of each partition have the same root. */
async function areEqual(cluster: ClusterProcess): Promise<boolean> {
  const roots = new Map<number, string>()
  for (const { partition, root } of (
    await Promise.all(cluster.nodes.map((node) => treesOf(node)))
  ).flat()) {
    if ((roots.get(partition) ?? root) !== root) return false
    roots.set(partition, root)
  }
  return true
}

for (const release of olderReleases) {
  describe(`a cluster of ${release.name}`, { skip: lacksRelease(release) }, () => {
    let cluster: ClusterProcess

    before(async () => {
      // On a busy machine, the default latency target would pause repair.
      const set = [
        'repair.intervalMs=2000',
        'repair.latencyTargetMs=5000',
        'tombstones.graceMs=1000'
      ]
      cluster = await ClusterProcess.start({ nodes, set, program: await programOf(release) })
    })

    after(() => cluster?.stop())

    test('delivers hints from an upgraded node to an older one', async () => {
      const [first, second] = [cluster.node(1), cluster.node(2)]
      await second.end('SIGKILL')
      for (const path of paths) {
        const answer = await put(first.url, path, 'kept for another')
        assert.equal(answer.status, 204, describeAnswer(answer))
      }
      const waiting = async () => (await hintsOf(first)).some(({ count }) => count > 0)
      assert.ok(await waiting(), 'the first node keeps hints')
      await restart(first, program)
      assert.ok(await waiting(), 'the first node still has them')
      await second.start()
      await first.until('has handed its hints over', async () => !(await waiting()))
      await cluster.settled()
      for (const path of paths) {
        const answer = await get(second.url, `${path}?r=all`)
        assert.equal(answer.body.toString(), 'kept for another', describeAnswer(answer))
      }
    })

    test('serves reads from its only upgraded node after a crash, without a session', async () => {
      const first = cluster.node(1)
      for (const path of paths)
        assert.equal((await put(first.url, `${path}-2?w=all`, 'new')).status, 204)
      await restart(first, program, 'SIGKILL')
      await cluster.settled()
      for (const path of paths) {
        const answer = await get(first.url, `${path}-2?r=all`)
        assert.equal(answer.body.toString(), 'new', describeAnswer(answer))
        assert.equal((await get(first.url, `${path}-absent?r=all`)).status, 404)
      }
    })

    test('shows on both sides that anti-entropy waits for the upgrade, and does not log it', async () => {
      const reason = 'n2 runs an older release'
      for (const node of [cluster.node(1), cluster.node(2)]) {
        const status = async () => JSON.stringify(await read(node, '/admin/repair'))
        await node.until('shows the reason', async () => (await status()).includes(reason))
        assert.ok(!JSON.stringify(node.log).includes(reason))
      }
    })

    test('upgrades a crashed node, whose repair then names the nodes that are left', async () => {
      const third = cluster.node(3)
      await restart(third, program, 'SIGKILL')
      await cluster.settled()
      const { state, reason, differences, partitions } = await repair(third)
      assert.deepEqual([state, differences], ['failed', 0])
      assert.match(reason ?? '', /n2 runs an older release.*n4 runs an older release/)
      assert.ok(partitions.done > 0, 'the partitions shared with n1 were compared')
    })

    test('is upgraded node by node under load, and loses nothing', async (t) => {
      await fetch(`${cluster.node(3).url}/buckets/${lwwBucket}`, {
        method: 'PUT',
        headers: { 'Content-Type': 'application/json' },
        body: JSON.stringify({ conflict: 'lww' })
      })
      const oracle = new Oracle(requestTimeoutMs)
      const load = new UpgradeLoad(cluster.nodes, oracle, new SeededRandom('upgrade'))
      const writeOn = async (node: ServerProcess) => {
        const enough = oracle.findings.acknowledged + writesBetween
        await node.until('taken writes', () => oracle.findings.acknowledged >= enough, waitSeconds)
      }
      try {
        await writeOn(cluster.node(1))
        // An upgraded node rolls back with its data directory.
        await restart(cluster.node(1), await programOf(release))
        await cluster.settled()
        await writeOn(cluster.node(1))
        for (const node of cluster.nodes) {
          await restart(node, program)
          await cluster.settled()
          const status = (await runAnneal(['status', '--node', node.url])).stdout.toString()
          const isMixed = release === previousRelease && node.id !== `n${nodes}`
          assert.equal(status.includes('0.1.0'), isMixed, status)
          await writeOn(node)
        }
      } finally {
        await load.stop()
      }
      t.diagnostic(`${oracle.findings.acknowledged} writes, ${load.retried} calls made again`)
      assert.deepEqual(load.failed, [], 'a second node serves the request that the first failed')

      const [first] = cluster.nodes as [ServerProcess]
      await first.until('has the same as all others', () => areEqual(cluster), waitSeconds)
      assert.ok(await oracle.sweep(cluster.nodes))
      assert.deepEqual(oracle.findings.reports, [])
      for (const node of cluster.nodes) {
        const { state, differences } = await repair(node)
        assert.deepEqual([node.id, state, differences], [node.id, 'done', 0])
      }
      assert.deepEqual(await read(first, '/admin/quarantine'), [])
    })
  })
}
