import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { codeBlocks } from '../docs/code-blocks.ts'

const root = join(import.meta.dirname, '../..')
const read = (path: string) => readFileSync(join(root, path), 'utf8')
const sources = globSync('examples/*.ts', { cwd: root }).map(read)

for (const page of [
  'README.md',
  'docs/how-to/write-an-application.md',
  'docs/how-to/build-a-shop.md',
  'docs/how-to/common-jobs.md'
]) {
  test(`the code of ${page} is quoted from the examples`, () => {
    // A block of `text` is a drawing.
    const quotes = codeBlocks(read(page)).filter(({ language }) => !/^(sh|text)$/.test(language))
    assert.ok(quotes.length > 0)
    const stale = quotes.filter(
      ({ lines }) => !sources.some((source) => `\n${source}`.includes(`\n${lines.join('\n')}\n`))
    )
    assert.deepEqual(
      stale.map(({ line }) => `${page}:${line}`),
      []
    )
  })
}
