import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Backoff } from '../../client/backoff.ts'

test('the pause is about one attempt for a rare conflict, and long only while a key is busy', () => {
  const backoff = new Backoff()
  assert.equal(backoff.factorAfterLoss('rare'), 1)
  assert.equal(backoff.factorAfterLoss('busy'), 1)
  backoff.factorAfterLoss('busy')
  backoff.noteCommit()
  assert.ok(backoff.factorAfterLoss('busy') >= 48)
  for (let commits = 0; commits < 30; commits++) backoff.noteCommit()
  assert.equal(backoff.factorAfterLoss('busy'), 1)
})
