import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { basename } from 'node:path'
import { test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { get, put } from '../../support/kv-client.ts'
import { smallFiles, valueFilesOf } from './overwrites.ts'

test('a sole node waits for its value file, until a salvage has named the loss', async (t) => {
  const cluster = await ClusterProcess.start({ nodes: 1, partitions: 8, set: smallFiles })
  t.after(() => cluster.stop())
  const node = cluster.node(1)
  const values = Array.from({ length: 25 }, () => randomBytes(100_000))
  for (const [key, value] of values.entries())
    assert.equal((await put(node.url, `/kv/b/${key}`, value)).status, 204)
  const countWhole = async () => {
    await node.start()
    let whole = 0
    for (const [key, value] of values.entries())
      whole += Number((await get(node.url, `/kv/b/${key}`)).body.equals(value))
    await node.end('SIGTERM')
    return whole
  }
  const salvage = async () => {
    const run = await runAnneal(['salvage', '--data', node.settings.data])
    assert.equal(run.exitCode, 0, run.stderr)
    return String(run.stdout)
  }
  await node.end('SIGTERM')
  assert.match(await salvage(), /pass all checks/)

  const [first, second] = valueFilesOf(node)
  const away = `${node.settings.data}.away`
  renameSync(first, away)
  await assert.rejects(node.start(), new RegExp(`${basename(first)} is missing.*Put it back`))
  renameSync(away, first)
  assert.equal(await countWhole(), 25)

  renameSync(first, away)
  const lost = 1 + Math.floor(statSync(away).size / 100_000)
  const bytes = readFileSync(second)
  bytes[50_000] ^= 1
  writeFileSync(second, bytes)
  const names = `${basename(first)}, ${basename(second)}`
  assert.match(await salvage(), new RegExp(`Lost: ${lost} large values in .* ${names}`))
  assert.equal(await countWhole(), 25 - lost)
})
