import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { latestFeatureLevel, oldestFeatureLevel } from '../../../core/feature-level.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { ClusterProcess } from '../harness/cluster-process.ts'
import { program } from '../harness/program.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import { clientOf, nodeIn, runBackup, writeContent } from './fixture.ts'
import { buildRelease, earlierReleases, lacksReleases, lastRelease } from './last-release.ts'
import { buildNextRelease } from './next-release.ts'
import {
  assertNothingLost,
  assertRepairs,
  createBuckets,
  underLoad,
  urlsFrom,
  Writer
} from './upgrade-load.ts'

async function start(t: TestContext, oldProgram: string, env = {}): Promise<ClusterProcess> {
  const cluster = await ClusterProcess.start({
    program: oldProgram,
    env,
    // A busy machine must not pause repair.
    set: ['repair.latencyTargetMs=60000']
  })
  t.after(() => cluster.stop())
  await createBuckets(cluster)
  return cluster
}

function writersOf(cluster: ClusterProcess): Writer[] {
  return cluster.nodes.map(
    (node) => new Writer(node.id, new AnnealClient({ nodes: urlsFrom(cluster, node) }))
  )
}

async function upgradeUnderLoad(cluster: ClusterProcess, newProgram: string): Promise<void> {
  const writers = writersOf(cluster)
  for (const node of cluster.nodes) {
    await underLoad(writers, async (progressed) => {
      await progressed()
      assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
      await progressed()
      node.program = newProgram
      await node.start()
      await cluster.settled()
      await progressed()
    })
    // Repair must work between the two releases too.
    await assertRepairs(node)
  }
  await assertNothingLost(cluster, writers)
}

test('a cluster is upgraded to the next release under load, and loses nothing', async (t) => {
  const newProgram = await buildNextRelease(temporaryTarget(t))
  await upgradeUnderLoad(await start(t, program), newProgram)
})

const skip = lacksReleases()

const isAtLevel = async (node: ServerProcess, level: number) =>
  (await clientOf(node).status()).overview?.featureLevel === level

test(`a cluster of ${lastRelease.name} that was held below level ${oldestFeatureLevel} is upgraded under load, and its level rises`, {
  skip
}, async (t) => {
  const env = { ANNEAL_CLUSTER__MAX_FEATURE_LEVEL: `${oldestFeatureLevel - 1}` }
  const cluster = await start(t, await buildRelease(lastRelease.commit, temporaryTarget(t)), env)
  assert.ok(await isAtLevel(cluster.node(1), oldestFeatureLevel - 1))
  // The nodes that have not been restarted still hold the level.
  env.ANNEAL_CLUSTER__MAX_FEATURE_LEVEL = `${latestFeatureLevel}`
  await upgradeUnderLoad(cluster, program)
  for (const node of cluster.nodes)
    await node.until('at the new level', () => isAtLevel(node, latestFeatureLevel))
})

for (const { name, commit, reason } of earlierReleases) {
  test(`a cluster of ${name} is stopped and upgraded, and loses nothing`, { skip }, async (t) => {
    const cluster = await start(t, await buildRelease(commit, temporaryTarget(t)))
    const writers = writersOf(cluster)
    const writeSomeRounds = () => underLoad(writers, (progressed) => progressed())
    await writeSomeRounds()
    for (const node of cluster.nodes) {
      assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
      node.program = program
    }
    await Promise.all(cluster.nodes.map((node) => node.start()))
    await cluster.settled()
    await writeSomeRounds()
    for (const node of cluster.nodes) await assertRepairs(node)
    await assertNothingLost(cluster, writers)
  })

  test(`a node that is upgraded alone says why it refuses the nodes of ${name}, which serve without it`, {
    skip
  }, async (t) => {
    const cluster = await start(t, await buildRelease(commit, temporaryTarget(t)))
    const [old, upgraded] = [cluster.node(1), cluster.node(3)]
    const put = (node: ServerProcess, key: string) =>
      new AnnealClient({ nodes: [node.url], ringAware: false }).put('consistent', key, key)
    assert.equal(await upgraded.end('SIGTERM'), 0, upgraded.lastLines())
    upgraded.program = program
    upgraded.spawn()
    assert.match(JSON.stringify(await upgraded.logged(/peer refused/)), reason)
    await put(old, 'majority')
    await assert.rejects(put(upgraded, 'minority'), { isTransient: true })
  })

  test(`${name} refuses a directory of this release, and a backup that it cannot read`, {
    skip
  }, async (t) => {
    const oldProgram = await buildRelease(commit, temporaryTarget(t))
    const [node, empty] = [await nodeIn(temporaryTarget(t)), await nodeIn(temporaryTarget(t))]
    const target = temporaryTarget(t)
    try {
      await node.start()
      await writeContent(node)
      await runBackup(node, 'create', target)
      assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
      node.program = oldProgram
      await assert.rejects(
        node.start(),
        /has format \d+, and this release reads|follows only level [1-4]/
      )
      // The later releases have the present format of backups.
      if (name !== '0.3.0' && name !== '0.4.0') return
      empty.program = oldProgram
      await empty.start()
      await assert.rejects(runBackup(empty, 'restore', target), /a release with another format/)
    } finally {
      await Promise.all([node.end('SIGKILL'), empty.end('SIGKILL')])
    }
  })
}
