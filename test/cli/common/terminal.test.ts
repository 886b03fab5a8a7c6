import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as fc from 'fast-check'
import { forStdout, showJson } from '../../../cli/common/terminal.ts'

const tricky = fc.string({
  unit: fc.constantFrom('\n', '\u009b', '\u202e', '\u{e0001}', '\\', 'u{', 'a}', '5c}', '"', 'é')
})

test('JSON has no control character but its line ends, and stays equal', async () => {
  await fc.assert(
    fc.property(tricky, (text) => {
      const shown = showJson({ [text]: text })
      assert.doesNotMatch(shown.replaceAll('\n', ''), /\p{C}/u)
      assert.deepEqual(JSON.parse(shown), { [text]: text })
    })
  )
})

test('a printed name can be read back, on a terminal and in a pipe', async () => {
  const unescaped = (_, hex) => String.fromCodePoint(Number.parseInt(hex, 16))
  const isReadBack = (name, isInteractive) =>
    forStdout({ isInteractive }, name).replaceAll(/\\u\{(\w+)\}/g, unescaped) === name
  await fc.assert(fc.property(tricky, fc.boolean(), isReadBack), { examples: [['\\u{a}', false]] })
})
