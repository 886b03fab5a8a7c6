import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'

const unit = readFileSync(join(import.meta.dirname, '../../deploy/systemd/anneal.service'), 'utf8')

test('the service can write no backup into a folder that systemd deletes with it', () => {
  assert.match(unit, /^ProtectSystem=strict$/m)
  assert.doesNotMatch(unit, /^(PrivateTmp|DynamicUser|TemporaryFileSystem|RuntimeDirectory)=/m)
})
