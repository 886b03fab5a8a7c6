import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { program } from '../../processes/harness/program.ts'
import { buildRelease, lacksReleases, lastRelease } from '../../processes/upgrade/last-release.ts'
import { assertWhole, metricOf, Overwrites, smallFiles, valueFilesOf } from './overwrites.ts'

const kills = Number(process.env['KILLS'] ?? 200)
const set = [...smallFiles, 'repair.intervalMs=1000', 'cluster.heartbeatMs=200']

test(`every acknowledged value survives ${kills} kills, a third of them of all nodes`, {
  timeout: kills * 20_000
}, async (t) => {
  const cluster = await ClusterProcess.start({ set })
  t.after(() => cluster.stop())
  const load = await Overwrites.fill(cluster, 100)
  let movedBytes = 0
  await load.during(async () => {
    for (let kill = 1; kill <= kills; kill++) {
      await sleep(randomInt(400), null, { signal: t.signal })
      const victim = cluster.node(1 + randomInt(3))
      movedBytes += await metricOf(victim, 'anneal_value_files_moved_bytes_total')
      assert.equal(await metricOf(victim, 'anneal_storage_damaged_rows_total'), 0)
      await (kill % 3 === 0 ? cluster.killAll() : victim.end('SIGKILL'))
      const assertKept = load.expectation()
      await cluster.startAll()
      if (kill % 15 === 0) await assertKept(victim)
      // The runner takes half an hour of silence for a hang.
      if (kill % 50 === 0) console.log(`${kill} kills`)
      const isLoss = ({ msg }) => /damaged/.test(msg) && !/perhaps/.test(msg)
      for (const node of cluster.nodes) assert.deepEqual(node.log.filter(isLoss), [])
    }
  })
  t.diagnostic(`${load.acknowledged} writes were acknowledged, and ${movedBytes} bytes moved`)
  assert.ok(movedBytes > 0)
  for (const node of cluster.nodes) {
    await load.expectation()(node)
    await assertWhole(node)
  }
})

test(`a cluster of ${lastRelease.name} with large values can go back at level 4, and gets files at level 5`, {
  skip: lacksReleases()
}, async (t) => {
  const last = await buildRelease(lastRelease.commit, temporaryTarget(t))
  const cluster = await ClusterProcess.start({ set, program: last })
  t.after(() => cluster.stop())
  const load = await Overwrites.fill(cluster, 1000)
  const roll = (to: string, ...more: string[]) =>
    load.during(async () => {
      for (const node of cluster.nodes) {
        assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
        node.program = to
        await node.start(more)
        await cluster.settled()
      }
    })
  await roll(program, 'cluster.maxFeatureLevel=4')
  assert.deepEqual(cluster.nodes.flatMap(valueFilesOf), [])
  await roll(last)
  await load.expectation()(cluster.node(1))
  await roll(program)
  const hasFiles = () => cluster.nodes.every((node) => valueFilesOf(node).length > 1)
  await load.during(() => cluster.node(1).until('writes value files', hasFiles))
  for (const node of cluster.nodes) {
    await load.expectation()(node)
    await assertWhole(node)
  }
})
