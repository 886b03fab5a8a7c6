import assert from 'node:assert/strict'
import { mkdir, symlink, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { leavesIn } from '../../../backup/format/block.ts'
import { compress } from '../../../backup/format/compression.ts'
import { readIndex, readPack } from '../../../backup/format/pack.ts'
import { openArchive } from '../../../backup/open-archive.ts'
import { listBackups } from '../../../backup/read/list-backups.ts'
import { ByteWriter } from '../../../core/bytes.ts'
import { temporaryTarget } from '../backed-up-cluster.ts'

const archiveOf = (t: TestContext) => openArchive({ target: temporaryTarget(t) }, t.signal)
const manifestPath = (number: number) => `manifests/00000${number}-20260101T000000Z` as const

test('a manifest that is too large, or is no regular file, is named as unreadable', async (t) => {
  const archive = archiveOf(t)
  const fileOf = (number: number) => join(archive.target.name, manifestPath(number))
  const summaries = [Buffer.alloc(40e6, '{},'), Buffer.alloc(3e6, '{},')]
  for (const [number, summary] of summaries.entries()) {
    const frame = await compress(new ByteWriter().lengthPrefixed(summary).finish())
    const path = manifestPath(number)
    await archive.target.write(path, archive.envelope.seal(path, frame, new ByteWriter()).finish())
  }
  await writeFile(fileOf(2), '')
  await truncate(fileOf(2), 2 ** 33)
  await symlink('/dev/zero', fileOf(3))
  await mkdir(fileOf(4))
  const { problems } = await listBackups(archive)
  assert.deepEqual(
    problems.map((problem) => problem.split(': ')[1]),
    [
      'it cannot be decompressed to at most 36.0 MiB',
      'its summary is too large',
      'it is too large',
      ...Array(2).fill('it is not a regular file')
    ]
  )
})

test('a pack is read only up to its size, and its index and blocks have limits', async (t) => {
  const archive = archiveOf(t)
  const frame = await compress(Buffer.alloc(5e6))
  const writer = archive.envelope.seal('packs/p index', frame, new ByteWriter())
  const content = writer.uint32(writer.length).finish()
  await archive.target.write('packs/p', content)
  const pack = { name: 'p', bytes: content.length }
  await assert.rejects(readIndex(archive, pack), /cannot be decompressed to at most 4/)
  await truncate(join(archive.target.name, 'packs/p'), 2 ** 33)
  await assert.rejects(readPack(archive, pack), /its size has changed/)
  await assert.rejects(
    leavesIn({ leaves: [0], sums: Buffer.alloc(20, 0xff), frame }),
    /too many rows/
  )
})
