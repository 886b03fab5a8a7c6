import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Operation, whyNotLinearizable } from './linearizability.ts'

/** A kind, a start, and either a failure or the end, the value found, its revision and the revision afterwards. */
type Line =
  | readonly [Operation['kind'], number, 'unknown' | 'not applied']
  | readonly [Operation['kind'], number, number, string, number, number]

/** The tokens count from 1. A lease lasts for 10 ms. */
function judge(...lines: readonly Line[]): string | null {
  return whyNotLinearizable(
    lines.map(([kind, startMs, end, seen = '', before = 0, after = 0], i) => ({
      kind,
      startMs,
      token: `${i + 1},`,
      expected: '1,',
      lastsUntilMs: kind === 'lease' ? startMs + 10 : Number.POSITIVE_INFINITY,
      outcome:
        typeof end === 'string'
          ? end
          : { endMs: end, seen, seenRevision: BigInt(before), revision: BigInt(after) }
    }))
  )
}

const put: Line = ['put', 0, 1, '', 0, 1]
const lease: Line = ['lease', 0, 1, '', 0, 1]
const get = (at: number, seen = '', revision = 0): Line => [
  'get',
  at,
  at + 1,
  seen,
  revision,
  revision
]

test('a read may miss a write only while that is running', () => {
  assert.equal(judge(put, ['append', 2, 9, '1,', 1, 2], get(4, '1,', 1)), null)
  assert.ok(judge(put, ['append', 2, 3, '1,', 1, 2], get(4, '1,', 1)))
  assert.ok(judge(put, ['append', 2, 9, '1,', 1, 2], get(4, '1,2,', 2), get(6, '1,', 1)))
  assert.ok(judge(put, get(2)))
})

test('two writes cannot build on one value', () => {
  assert.ok(judge(put, ['swap', 2, 8, '1,', 1, 2], ['swap', 3, 9, '1,', 1, 3]))
  assert.ok(judge(put, ['swap', 2, 'unknown'], ['swap', 3, 4, '1,', 1, 2], get(5, '2,', 3)))
})

test('an unknown write takes effect at most once, and a refused one never', () => {
  assert.equal(judge(put, ['append', 2, 'unknown'], get(4, '1,', 1), get(6, '1,2,', 2)), null)
  assert.ok(judge(put, ['append', 2, 'unknown'], get(4, '1,2,2,', 3)))
  assert.ok(judge(put, ['append', 2, 'not applied'], get(4, '1,2,', 2)))
  assert.equal(judge(put, ['delete', 2, 'unknown'], get(4)), null)
  assert.ok(judge(put, ['delete', 2, 'unknown'], get(4), ['put', 6, 7, '', 0, 3], get(8)))
  assert.ok(judge(put, get(2), ['delete', 4, 'unknown']))
})

test('a lease expires once, and not early', () => {
  assert.equal(judge(lease, get(11, '1,', 1), get(13)), null)
  assert.ok(judge(lease, get(11), get(13, '1,', 1)))
  assert.ok(judge(lease, get(2)))
})

test('revisions grow across a delete', () => {
  const removal: Line = ['delete', 2, 3, '1,', 1, 5]
  assert.equal(judge(put, removal, ['put', 4, 5, '', 0, 6]), null)
  assert.ok(judge(put, removal, ['put', 4, 5, '', 0, 4]))
})
