import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import * as fc from 'fast-check'
import { BadLine, parseLine } from '../../../cli/bulk/line-format.ts'
import { type LineLimits, splitLines } from '../../../cli/bulk/split-lines.ts'

async function linesOf(texts: readonly string[], limits: LineLimits): Promise<string[]> {
  const lines: string[] = []
  const chunks = Readable.from(texts.map((text) => Buffer.from(text)))
  for await (const line of splitLines(chunks, limits)) lines.push(Buffer.from(line).toString())
  return lines
}

test('lines do not depend on how the stream is cut, and a long one is dropped alone', async () => {
  const chunks = fc.array(fc.string({ unit: fc.constantFrom('a', 'b', '\n'), maxLength: 6 }))
  const property = fc.property(chunks, async (texts) => {
    const stringLengthMax = () => assert.fail('no line needs the limit of the cluster')
    const lines = await linesOf(texts, { bytesMax: 3, uncheckedBytesMax: 1000, stringLengthMax })
    const expected = texts.join('').split('\n')
    if (expected.at(-1) === '') expected.pop()
    assert.deepEqual(
      lines,
      expected.map((line) => (line.length > 3 ? 'long line' : line))
    )
  })
  await fc.assert(property)
})

test('a line is dropped for a string that is too long, however it is escaped and cut', async () => {
  const text = fc.string({ unit: fc.constantFrom('a', 'u', '"', '\\', '\n', '\0'), maxLength: 8 })
  const rows = fc.array(fc.array(text, { maxLength: 3 }))
  const property = fc.property(rows, fc.integer({ min: 1, max: 20 }), async (lines, cut) => {
    const stream = lines.map((strings) => `${JSON.stringify(strings)}\n`).join('')
    const limits = { bytesMax: Infinity, uncheckedBytesMax: 5, stringLengthMax: async () => 5 }
    assert.deepEqual(
      await linesOf(stream.match(new RegExp(`.{1,${cut}}`, 'gs')) ?? [], limits),
      lines.map((strings) =>
        strings.some(({ length }) => length > 5) ? 'long string' : JSON.stringify(strings)
      )
    )
  })
  await fc.assert(property)
})

test('any JSON is a line or a bad line', async () => {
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
  await fc.assert(property, { numRuns: 500 })
})

test('a line with too many JSON values is refused before it is parsed', () => {
  assert.throws(() => parseLine(Buffer.alloc(300_000, '{},')), /more than \d+ JSON values/)
  const text = '\\",{['.repeat(100_000)
  assert.equal(parseLine(Buffer.from(JSON.stringify({ key: 'k', text })))?.entry?.key, 'k')
})

test('a line must say how its values are encoded, unless an export or `get --json` has printed it', () => {
  const textOf = (fields: object) =>
    String(
      parseLine(Buffer.from(JSON.stringify({ key: 'k', ...fields })))?.entry?.siblings[0]?.value
    )
  for (const fields of [{ value: 'milk' }, { siblings: [{ value: 'milk' }], more: false }])
    assert.throws(() => textOf(fields), /name the field text for plain text, or base64/)
  const value = btoa('milk')
  const forms = [
    { text: 'milk' },
    { base64: value },
    { siblings: [{ base64: value }] },
    { siblings: [{ value, lastModified: '2026-01-31T12:00:00.000Z' }] },
    { found: true, siblings: [{ value }] },
    { found: true, value }
  ]
  assert.deepEqual(forms.map(textOf), Array(6).fill('milk'))
})
