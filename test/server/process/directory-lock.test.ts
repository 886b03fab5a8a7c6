import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { lockDirectory } from '../../../server/process/directory-lock.ts'

test('a data directory is locked until it is released', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-lock-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  const lock = await lockDirectory(directory)
  await assert.rejects(lockDirectory(directory), (error: Error) => {
    assert.ok(error.message.includes(directory))
    return /in use by another process: stop that one/.test(error.message)
  })
  await lock[Symbol.asyncDispose]()
  await (await lockDirectory(directory))[Symbol.asyncDispose]()
})

test('a directory that cannot be locked raises no error here', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-lock-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  const file = join(directory, 'file')
  await writeFile(file, '')
  await (await lockDirectory(file))[Symbol.asyncDispose]()
})

test('a lock with damaged files still locks, and keeps its mark', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-lock-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  const first = await lockDirectory(directory)
  await first[Symbol.asyncDispose]()
  await writeFile(join(directory, 'lock', 'CURRENT'), 'noise')
  const second = await lockDirectory(directory)
  assert.equal(second.mark, first.mark)
  await assert.rejects(lockDirectory(directory), /in use/)
  await second[Symbol.asyncDispose]()
})
