import assert from 'node:assert/strict'
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { usageProbe } from '../../../server/process/usage.ts'

test('no caller gets the size of a directory from before it has grown', async (t) => {
  // The clock stands still, so no count becomes due by the time.
  t.mock.method(performance, 'now', () => 0)
  await using directory = await mkdtempDisposable(join(tmpdir(), 'anneal-usage-'))
  const probe = usageProbe(directory.path)
  /** A count that is late gives 0, so this asks again. */
  const size = async (writtenBytes: number): Promise<number> =>
    (await probe.read(writtenBytes)).dataBytes || size(writtenBytes)
  await writeFile(join(directory.path, 'a'), Buffer.alloc(5000))
  assert.equal(await size(5000), 5000)
  await writeFile(join(directory.path, 'b'), Buffer.alloc(100))
  assert.equal(await size(5100), 5000, 'a small change needs no count')
  await writeFile(join(directory.path, 'c'), Buffer.alloc(70_900))
  assert.deepEqual(await Promise.all([size(76_000), size(76_000)]), [76_000, 76_000])
})
