import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { freePorts } from '../processes/harness/free-ports.ts'
import { runAnneal } from '../processes/harness/run-anneal.ts'
import { ServerProcess } from '../processes/harness/server-process.ts'
import { valueFilesOf } from '../storage/values/overwrites.ts'

test('`anneal compact --watch` returns when the dead bytes that the status shows are gone', async (t) => {
  const data = await mkdtemp(join(tmpdir(), 'anneal-compact-'))
  const [http = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const set = ['cluster.partitions=8', 'replication.n=1', 'cluster.expectedNodes=1']
  const node = new ServerProcess({ id: 'n1', data, http, peer, seeds: [], set })
  t.after(async () => {
    await node.end('SIGKILL')
    await rm(data, { recursive: true, force: true })
  })
  node.spawn()
  await node.waitReady()
  const put = (key) =>
    fetch(`${node.url}/kv/b/${key}`, { method: 'PUT', body: randomBytes(512 * 1024) })
  // A new node writes files only once its directory has recorded the feature level.
  await node.until('writes value files', async () => {
    await fetch(`${node.url}/kv/b/deleted`, { method: 'DELETE' })
    await put('deleted')
    return valueFilesOf(node).length > 0
  })
  // The dead bytes stay below 1 MiB, so that the node does not compact them by itself.
  await put('kept')
  await fetch(`${node.url}/kv/b/deleted`, { method: 'DELETE' })
  const run = async (...args: string[]) => {
    const { exitCode, stdout } = await runAnneal([...args, '--node', node.url])
    assert.equal(exitCode, 0)
    return stdout.toString()
  }
  assert.match(
    await run('status', '--all'),
    /dead in files .*\nn1 +51\d(\.\d)? KiB +51\d(\.\d)? KiB/
  )
  const { nodes } = JSON.parse(await run('compact', '--watch', '--json'))
  const { state, storage } = nodes[0].compaction
  assert.equal(state, 'done')
  assert.ok(
    storage.deadBytes + storage.fileDeadBytes < 1024 && storage.liveBytes > 512 * 1024,
    JSON.stringify(storage)
  )
})
