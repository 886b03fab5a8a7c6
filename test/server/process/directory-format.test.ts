import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { claimDirectory } from '../../../server/process/directory-format.ts'

async function temporaryDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-format-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  return directory
}

test('a database without a format file is refused, and nothing is added to its directory', async (t) => {
  const directory = await temporaryDirectory(t)
  await mkdir(join(directory, 'db'))
  await assert.rejects(claimDirectory(directory), /earlier format 1.*Nothing in it was changed/)
  assert.deepEqual(await readdir(directory), ['db'])
})

test('a later format and an unreadable format file are refused', async (t) => {
  const directory = await temporaryDirectory(t)
  await writeFile(join(directory, 'format'), 'anneal data format 99\n')
  await assert.rejects(claimDirectory(directory), /has format 99/)
  await writeFile(join(directory, 'format'), 'noise')
  await assert.rejects(claimDirectory(directory), /unreadable file "format"/)
})

test('a directory is usable after a crash during its first start, and at later starts', async (t) => {
  const directory = await temporaryDirectory(t)
  await writeFile(join(directory, 'format.part'), 'anneal da')
  await claimDirectory(directory)
  await mkdir(join(directory, 'db'))
  await claimDirectory(directory)
  assert.deepEqual((await readdir(directory)).sort(), ['db', 'format', 'format.copy'])
})

test('a format file is restored after a flip or a truncation at any byte, and after its loss', async (t) => {
  const directory = await temporaryDirectory(t)
  await claimDirectory(directory)
  await mkdir(join(directory, 'db'))
  const path = join(directory, 'format')
  const intact = await readFile(path)
  const damaged = [...intact].flatMap((byte, at) => [
    intact.with(at, byte ^ 1),
    intact.subarray(0, at)
  ])
  for (const bytes of [...damaged, null]) {
    await (bytes === null ? rm(path) : writeFile(path, bytes))
    await claimDirectory(directory)
    assert.deepEqual(await readFile(path), intact)
  }
  await writeFile(path, 'anneal data format 3\n')
  await assert.rejects(claimDirectory(directory), /has format 3/)
})

test('a directory of 0.3.0 or 0.4.0 opens, and then has a format that those releases refuse', async (t) => {
  const directory = await temporaryDirectory(t)
  const paths = ['format', 'format.copy'].map((name) => join(directory, name))
  await mkdir(join(directory, 'db'))
  // The second round is a start after a crash between the two files.
  for (const old of [paths, paths.slice(1)]) {
    for (const path of old) await writeFile(path, 'anneal data format 8\n')
    await claimDirectory(directory)
    for (const path of paths) assert.doesNotMatch(await readFile(path, 'utf8'), /format 8\n/)
  }
})
