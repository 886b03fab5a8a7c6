import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import fc from 'fast-check'
import { BadLine, parseLine } from '../../../cli/bulk/line-format.ts'
import { splitLines } from '../../../cli/bulk/split-lines.ts'

test('lines do not depend on how the stream is cut, and a long one is dropped alone', async () => {
  const chunks = fc.array(fc.string({ unit: fc.constantFrom('a', 'b', '\n'), maxLength: 6 }))
  const property = fc.asyncProperty(chunks, async (texts) => {
    const lines = []
    for await (const line of splitLines(Readable.from(texts.map((text) => Buffer.from(text))), 3)) {
      lines.push(line && Buffer.from(line).toString())
    }
    const expected = texts.join('').split('\n')
    if (expected.at(-1) === '') expected.pop()
    assert.deepEqual(
      lines,
      expected.map((line) => (line.length > 3 ? null : line))
    )
  })
  await fc.assert(property)
})

test('any JSON is a line or a bad line', () => {
  const names = fc.constantFrom(
    'bucket',
    'key',
    'siblings',
    'more',
    'value',
    'text',
    'meta',
    'expires',
    '__proto__'
  )
  const property = fc.property(
    fc.oneof(fc.jsonValue(), fc.dictionary(names, fc.jsonValue())),
    (value) => {
      try {
        parseLine(Buffer.from(JSON.stringify(value)))
      } catch (thrown) {
        assert.ok(thrown instanceof BadLine, String(thrown))
      }
    }
  )
  fc.assert(property, { numRuns: 500 })
})

test('a line with too many JSON values is refused before it is parsed', () => {
  assert.throws(() => parseLine(Buffer.alloc(300_000, '{},')), /more than \d+ JSON values/)
  const text = '\\",{['.repeat(100_000)
  assert.equal(parseLine(Buffer.from(JSON.stringify({ key: 'k', text })))?.entry?.key, 'k')
})
