import assert from 'node:assert/strict'
import { readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { latestFeatureLevel as oldLevel } from '../../../core/feature-level.ts'
import { directoryFormat as oldFormat } from '../../../server/process/directory-format.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { ClusterProcess } from '../harness/cluster-process.ts'
import { program as oldProgram } from '../harness/program.ts'
import { runAnneal } from '../harness/run-anneal.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import { buildNextRelease, nextFeatureLevel } from './next-release.ts'

const clientOf = ({ url }: ServerProcess) => new AnnealClient({ nodes: [url], ringAware: false })
const overviewOf = async (node: ServerProcess) =>
  (await clientOf(node).status()).overview ?? assert.fail()
const refusal = RegExp(`at feature level ${nextFeatureLevel}, .* follows only level ${oldLevel}`)

/** Waits until the node says that exactly these nodes hold the level back. */
async function seesHeldBy(node: ServerProcess, names: string): Promise<void> {
  await node.until(`sees the level held by ${names}`, async () => {
    const { featureLevel, findings } = await overviewOf(node)
    assert.equal(featureLevel, oldLevel)
    return findings.some(({ text }) => text.endsWith(`stays at ${oldLevel} because of ${names}`))
  })
}

async function formatOf({ settings: { data } }: ServerProcess): Promise<number> {
  return Number(/\d+/.exec(await readFile(join(data, 'format'), 'utf8')))
}

async function filesOf({ settings: { data } }: ServerProcess) {
  const names = (await readdir(data, { recursive: true })).sort()
  return Promise.all(names.map(async (name) => [name, (await stat(join(data, name))).mtimeMs]))
}

test('nodes can go back until all run a release with a new kind of record', async (t) => {
  const newProgram = await buildNextRelease(temporaryTarget(t))
  const env = { EARLY_NOTE: '' }
  const cluster = await ClusterProcess.start({
    env,
    set: ['cluster.heartbeatMs=200', 'http.drainMs=200']
  })
  t.after(() => cluster.stop())
  const [n1, n2, n3] = [cluster.node(1), cluster.node(2), cluster.node(3)]
  const restart = async (node: ServerProcess, program: string, ...set: string[]) => {
    assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
    node.program = program
    await node.start(set)
    await cluster.settled()
  }
  const assertKept = async (node: ServerProcess) => {
    const result = await clientOf(node).get('b', 'k')
    assert.equal(result.kind !== 'missing' && result.kind !== 'siblings' && result.text(), 'kept')
  }

  await t.test(
    'an old node becomes ready beside one with a record that it does not know',
    async () => {
      env.EARLY_NOTE = '1'
      await restart(n1, newProgram)
      env.EARLY_NOTE = ''
      await n1.logged(/^notes: early$/)
      await clientOf(n1).put('b', 'k', 'kept')
      await restart(n2, oldProgram)
      await seesHeldBy(n1, 'n2 and n3')
    }
  )

  await t.test('the upgraded node goes back', async () => {
    await restart(n1, oldProgram)
    await assertKept(n1)
  })

  await t.test(
    'a node that is down holds the level, although it last ran the new release',
    async () => {
      await restart(n1, newProgram)
      await n1.end('SIGTERM')
      for (const node of [n2, n3]) await restart(node, newProgram)
      for (const node of [n2, n3]) await seesHeldBy(node, 'n1')
    }
  )

  await t.test('a setting holds the level', async () => {
    await n1.start([`cluster.maxFeatureLevel=${oldLevel}`])
    await cluster.settled()
    for (const node of cluster.nodes) {
      await seesHeldBy(node, 'n1')
      assert.equal(await formatOf(node), oldFormat)
    }
  })

  await t.test('the level rises once all follow, and the new records spread', async () => {
    await restart(n1, newProgram)
    for (const node of cluster.nodes) {
      await node.logged(/^notes: early,n1,n2,n3$/)
      await node.until(
        'shows the level',
        async () => (await overviewOf(node)).featureLevel === nextFeatureLevel
      )
      await node.until('has the new format', async () => (await formatOf(node)) > oldFormat)
    }
    for (const command of [
      ['status', '--all'],
      ['doctor', '--all']
    ]) {
      const { stdout } = await runAnneal([...command, '--node', n2.url])
      assert.match(String(stdout), RegExp(`feature level ${nextFeatureLevel}`))
    }
  })

  await t.test('the old release refuses the directory, and leaves it as it is', async () => {
    await n3.end('SIGTERM')
    const before = await filesOf(n3)
    n3.program = oldProgram
    n3.spawn()
    assert.equal(await n3.ended, 1)
    assert.match(n3.lastLines(), refusal)
    assert.deepEqual(await filesOf(n3), before)
  })

  await t.test('it also stops if a crash has come before the mark and the format', async () => {
    await rm(join(n3.settings.data, `feature-level-${nextFeatureLevel}`))
    for (const name of ['format', 'format.copy'])
      await writeFile(join(n3.settings.data, name), `anneal data format ${oldFormat}\n`)
    n3.log.length = 0
    n3.spawn()
    assert.equal(await n3.ended, 1)
    assert.match(JSON.stringify(n3.log), refusal)
  })

  await t.test('it cannot join with an empty directory, and the new release can', async () => {
    await rm(n3.settings.data, { recursive: true })
    n3.log.length = 0
    n3.spawn()
    await n3.until('is refused', () => n3.log.some(({ detail }) => refusal.test(String(detail))))
    assert.equal(await n3.isReady(), false)
    await restart(n3, newProgram)
    await assertKept(n3)
    assert.equal((await overviewOf(n3)).featureLevel, nextFeatureLevel)
  })
})
