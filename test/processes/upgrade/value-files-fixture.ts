/** The value files in the fixture of a release: a node that was killed while it moved the live records out of a file. */

import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { batches, consecutive } from '../../../core/lists.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import { clientOf } from './fixture.ts'

const bucket = 'files'
const keys = [...consecutive(0, 4000)]
/** A node cannot compress this block, but the archive needs it only once. */
const block = hash('shake256', 'block', { outputEncoding: 'buffer', outputLength: 4200 })

/** Every seventh value compresses. */
function contentOf(key: number, edition: string): Buffer {
  const text = `the ${edition} value of ${key}. `
  return key % 7 === 0 ? Buffer.from(text.repeat(300)) : Buffer.concat([Buffer.from(text), block])
}

/** The mover begins when a fifth of a file is dead. The overwrites stay below that, and the deletes pass it. */
const isOverwritten = (key: number) => key % 100 < 22
const isDeleted = (key: number) => key % 100 >= 92

/** Returns the sizes of a node's value files, the oldest first. */
function filesOf(node: ServerProcess): Map<string, number> {
  const folder = join(node.settings.data, 'db/values')
  const sizeOf = (name: string) => statSync(join(folder, name), { throwIfNoEntry: false })?.size
  return new Map(
    readdirSync(folder)
      .sort()
      .map((name) => [name, sizeOf(name) ?? 0])
  )
}

/** Fills the node, and leaves it killed. */
export async function writeValueFiles(node: ServerProcess): Promise<void> {
  const client = clientOf(node)
  const put = async (chosen: number[], edition: string) => {
    for (const some of batches(chosen, 100))
      await Promise.all(some.map((key) => client.put(bucket, `${key}`, contentOf(key, edition))))
  }
  await node.start()
  await client.setBucket(bucket, { type: 'lww' })
  await put(keys, 'first')
  await put(keys.filter(isOverwritten), 'second')
  // The restart seals the file, so the second one gets only the mover's copies.
  assert.equal(await node.end('SIGTERM'), 0)
  await node.start()
  await client.batch(keys.filter(isDeleted).map((key) => ({ op: 'delete', bucket, key: `${key}` })))
  const sizes = () => [...filesOf(node).values()]
  const [sealedBytes = 0] = sizes()
  const signal = AbortSignal.timeout(60_000)
  while ((sizes().at(1) ?? 0) < sealedBytes / 3) await sleep(1, null, { signal })
  await node.end('SIGKILL')
  assertInterrupted(node)
}

function assertInterrupted(node: ServerProcess): void {
  const [sealedBytes = 0, copiedBytes = 0] = filesOf(node).values()
  const share = copiedBytes / sealedBytes
  assert.ok(share > 0.3 && share < 0.7, `the mover has copied ${share} of the file`)
}

/** Starts the node, and checks its values before and after the move has ended. */
export async function assertValueFiles(node: ServerProcess): Promise<void> {
  const client = clientOf(node)
  assertInterrupted(node)
  const [sealed = ''] = filesOf(node).keys()
  await node.start()
  await assertValues(node)
  await client.compact()
  await node.until('compacted', async () => (await client.compaction()).state !== 'running')
  assert.equal((await client.compaction()).storage.fileDeadBytes, 0)
  assert.ok(!filesOf(node).has(sealed))
  // A restart empties the cache of values.
  assert.equal(await node.end('SIGTERM'), 0)
  await node.start()
  await assertValues(node)
}

async function assertValues(node: ServerProcess): Promise<void> {
  const client = clientOf(node)
  for (const some of batches(keys, 200)) {
    const results = await client.batch(some.map((key) => ({ op: 'get', bucket, key: `${key}` })))
    assert.deepEqual(
      results.map(({ status, value }) => (value ? Buffer.from(value) : status)),
      some.map((key) =>
        isDeleted(key) ? 404 : contentOf(key, isOverwritten(key) ? 'second' : 'first')
      )
    )
  }
}
