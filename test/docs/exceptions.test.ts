import assert from 'node:assert/strict'
import { test } from 'node:test'
import { whyNot } from './exceptions.ts'

test('the check of the docs runs no command with sudo outside its own machines', () => {
  const page = 'docs/how-to/monitor.md'
  assert.notEqual(whyNot(page, "sudo sh -c 'rm -rf /var/lib/anneal/*'"), null)
  assert.notEqual(whyNot(page, 'anneal status && sudo systemctl stop anneal'), null)
  assert.equal(whyNot(page, 'anneal status'), null)
})
