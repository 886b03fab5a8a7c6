import assert from 'node:assert/strict'
import { test } from 'node:test'
import { amountThat, showSize } from '../../core/wording.ts'

test('a size of one byte is singular, also after rounding', () => {
  const shown = [0, 1, 1.2, 2, 1024].map(showSize)
  assert.deepEqual(shown, ['0 bytes', '1 byte', '1 byte', '2 bytes', '1.0 KiB'])
})

test('a verb agrees with its amount', () => {
  const shown = [1, 2].map((count) => amountThat(count, 'hint', 'waits', 'wait'))
  assert.deepEqual(shown, ['1 hint waits', '2 hints wait'])
})
