import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { globSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { groupTestFiles, writeGroupModule } from './shared-processes.ts'

/** Writes files with these contents into a temporary folder, and returns their paths. */
function filesWith(t: TestContext, texts: readonly string[]): string[] {
  const folder = mkdtempSync(join(tmpdir(), 'anneal-group-'))
  t.after(() => rmSync(folder, { recursive: true, force: true }))
  return texts.map((text, index) => {
    const path = join(folder, `${index}.test.mjs`)
    writeFileSync(path, `import { after, test } from 'node:test'\n${text}\n`)
    return path
  })
}

/** Runs files with these contents in one process. */
function runTogether(
  t: TestContext,
  texts: readonly string[]
): { code: number | null; output: string } {
  const files = filesWith(t, texts)
  const path = `${files[0]}.group.mjs`
  writeGroupModule(path, files)
  const args = ['--test-reporter=tap', path]
  const { status, stdout } = spawnSync(process.execPath, args, { env: {}, encoding: 'utf8' })
  return { code: status, output: stdout }
}

test('every test file is in exactly one group', () => {
  const files = globSync(join(import.meta.dirname, '../**/*.test.ts'))
  assert.deepEqual(groupTestFiles(files).flat().sort(), files.sort())
})

test('a file with a hook outside a suite shares no process', (t) => {
  const [first, hooked, last] = filesWith(t, ['', 'after(() => {})', '']) as [
    string,
    string,
    string
  ]
  assert.deepEqual(groupTestFiles([first, hooked, last]), [[first, last], [hooked]])
})

test('a group runs the tests of all its files, and fails if one of them fails', (t) => {
  const { code, output } = runTogether(t, [
    "test('a', () => { throw new Error('broken') })",
    "await new Promise((resolve) => setTimeout(resolve, 20))\ntest('b', () => {})"
  ])
  assert.match(output, /^not ok 1 - a$.*^ok 2 - b$/ms)
  assert.equal(code, 1)
})

test('a file that cannot be loaded fails its group, and the other files still run', (t) => {
  const { code, output } = runTogether(t, ["import './missing.mjs'", "test('a', () => {})"])
  assert.match(output, /^not ok 1 - loads .*0\.test\.mjs$.*^ok 2 - a$/ms)
  assert.equal(code, 1)
})
