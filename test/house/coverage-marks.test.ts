import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { expectedMarks, mark } from '../../core/coverage-marks.ts'
import { expectMarks } from '../support/expect-marks.ts'

const root = join(import.meta.dirname, '../..')

/** The string literals among the arguments that `call` captures, in all matching files but this one. */
function namesIn(files: string, call: RegExp): string[] {
  return globSync(files, { cwd: root })
    .filter((file) => join(root, file) !== import.meta.filename)
    .map((file) => readFileSync(join(root, file), 'utf8'))
    .filter((source) => source.includes("-marks.ts'"))
    .flatMap((source) => [...source.matchAll(call)])
    .flatMap(([, names = '']) => names.match(/'[^']+'/g) ?? [])
    .sort()
}

test('each coverage mark is in one place, and a test expects it', () => {
  const placed = namesIn('{backup,repair,ring,server,storage}/**/*.ts', /(?<![.\w])mark\(([^)]*)/g)
  const expected = namesIn('test/**/*.test.ts', /expectMarks\(([^)]*)/g)
  assert.notEqual(placed.length, 0)
  assert.deepEqual(placed, [...new Set(expected)])
})

test('only a mark that is reached during a test counts for it', () => {
  const endings: (() => void)[] = []
  const t = { after: (ending: () => void) => void endings.push(ending) } as TestContext
  mark('before')
  expectMarks(t, 'before', 'during')
  mark('during')
  assert.throws(endings[0] ?? assert.fail(), /did not reach: before$/m)
  assert.equal(expectedMarks.size, 0)
})
