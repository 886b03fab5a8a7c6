import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import type { DoctorCheck } from '../../../cli/doctor/check.ts'
import { ClusterProcess, membersOf } from '../../processes/harness/cluster-process.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { ServerProcess } from '../../processes/harness/server-process.ts'
import { describe, get, put } from '../../support/kv-client.ts'

let clusters: readonly ClusterProcess[] = []

before(async () => {
  const set = ['replication.n=2', 'cluster.secret=one']
  const settings = { nodes: 2, set }
  clusters = await Promise.all([ClusterProcess.start(settings), ClusterProcess.start(settings)])
})

after(() => Promise.all(clusters.map((cluster) => cluster.stop())))

async function clusterIdOf(node: ServerProcess): Promise<string> {
  const answer = await fetch(`${node.url}/admin/status`)
  const { cluster } = (await answer.json()) as { cluster: { id: string } }
  return cluster.id
}

async function identityCheck(node: ServerProcess): Promise<DoctorCheck> {
  const { stdout } = await runAnneal(['doctor', '--json', '--node', node.url])
  const { checks }: { checks: readonly DoctorCheck[] } = JSON.parse(stdout.toString())
  return checks.find(({ name }) => name === 'identity') ?? assert.fail(stdout.toString())
}

test('two clusters with data stay separate when they meet, and report both ids', async (t) => {
  const [first = assert.fail(), second = assert.fail()] = clusters
  const ids = await Promise.all(clusters.map((cluster) => clusterIdOf(cluster.node(1))))
  assert.notEqual(ids[0], ids[1])
  for (const [index, cluster] of clusters.entries()) {
    const written = await put(cluster.node(1).url, '/kv/b/key?w=all', `of cluster ${index}`)
    assert.equal(written.status, 204, describe(written))
  }
  await second.node(2).end('SIGTERM')
  const seeds = [...second.seeds, ...first.seeds]
  const restarted = new ServerProcess({ ...second.node(2).settings, seeds })
  t.after(() => restarted.end('SIGKILL'))
  await restarted.start()
  const names = new RegExp(`(${ids.join('|')}).*(${ids.join('|')})`)
  const refusal = () => restarted.log.find((line) => line['code'] === 'cluster_id')
  await restarted.until('refused the other cluster', () => refusal() !== undefined)
  assert.match(String(refusal()?.['detail']), names)
  for (const cluster of clusters) {
    const check = await identityCheck(cluster.node(1))
    assert.equal(check.outcome, 'warn')
    assert.match(check.finding, names)
  }
  for (const [index, cluster] of clusters.entries()) {
    for (const node of cluster.nodes) {
      assert.equal(await clusterIdOf(node), ids[index])
      assert.deepEqual(
        (await membersOf(node)).map(({ id, up }) => [id, up]),
        [
          ['n1', true],
          ['n2', true]
        ]
      )
      const read = await get(node.url, '/kv/b/key?r=all')
      assert.equal(read.body.toString(), `of cluster ${index}`)
    }
  }
})
