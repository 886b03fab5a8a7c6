import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ReportedHints } from '../../../server/peers/reported-hints.ts'

test('a peer may hold hints until its own ping shows that it would announce them', () => {
  const hints = new ReportedHints()
  hints.answered([], 100)
  assert.equal(hints.isKnown(0), false)
  hints.announced([], 200)
  assert.equal(hints.isKnown(0), true)
})

test('a peer may hold hints while its link to this node is closed', () => {
  const hints = new ReportedHints()
  hints.announced([], 100)
  hints.answered([], 200)
  hints.lostAnnouncements()
  hints.answered([], 300)
  assert.equal(hints.isKnown(0), false)
  hints.announced([], 400)
  assert.equal(hints.isKnown(0), true)
})
