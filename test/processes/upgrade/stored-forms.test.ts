import assert from 'node:assert/strict'
import { test } from 'node:test'
import { advice, fingerprints, formatsLine, recordedLines } from './stored-forms.ts'

test('no stored form changes without its format number', () => {
  const [recorded, present] = [new Set(recordedLines()), new Set([formatsLine, ...fingerprints()])]
  const changed = [...present.symmetricDifference(recorded)].map((line) =>
    line.replace(/ \w{12}$/, '')
  )
  assert.ok(
    changed.length === 0,
    `These parts differ from test/processes/upgrade/stored-forms.txt, and may define a stored form:\n${[...new Set(changed)].join('\n')}\n${advice}`
  )
})
