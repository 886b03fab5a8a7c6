import assert from 'node:assert/strict'
import { mkdtemp, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { ServerProcess } from '../../processes/harness/server-process.ts'

function nameOf({ id, settings }: ServerProcess): string {
  return settings.peer.replace('127.0.0.1', `${id}.test`)
}

test('a node restarts while no name server answers, and rejoins its peers', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-names-'))
  const env = {
    NODE_OPTIONS: `--import ${import.meta.resolve('./failing-resolver.ts')}`,
    DEAD_RESOLVER_FILE: join(directory, 'dead')
  }
  const cluster = await ClusterProcess.plan({ directory, env })
  context.after(() => cluster.stop())
  const seeds = cluster.nodes.map(nameOf)
  cluster.nodes = cluster.nodes.map((node) => {
    const set = [...(node.settings.set ?? []), `node.advertisePeer=${nameOf(node)}`]
    return new ServerProcess({ ...node.settings, seeds, set })
  })
  await cluster.startAll()

  const [peer, restarted] = [cluster.node(1), cluster.node(3)]
  const logged = peer.log.length
  await writeFile(env.DEAD_RESOLVER_FILE, '')
  await restarted.end('SIGKILL')
  await peer.logged(/a connection attempt hangs/, logged)
  await cluster.startAll()

  const warnings = peer.log.slice(logged).filter((line) => line['waitsFor'] === 'the name server')
  assert.deepEqual(
    warnings.map((line) => line['address']),
    [nameOf(restarted)]
  )
})
