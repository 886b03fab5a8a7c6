import assert from 'node:assert/strict'
import { test } from 'node:test'
import { redact, registerSecret } from '../../core/redaction.ts'
import { logFields } from '../../server/process/log-fields.ts'

const tokenSecret = 'Zk3-vQ_8'.repeat(6).slice(0, 43)

test('no secret passes through any field of a log line', () => {
  const registered = 'a/root+token=with signs'
  registerSecret(registered)
  const texts = [
    [registered, `${'x'.repeat(500)}${registered}`],
    [encodeURIComponent(registered), `/kv/b/${encodeURIComponent(registered)}`],
    [tokenSecret, `id-${tokenSecret}`],
    ['lower-case-secret-of-a-token', '0123456789abcdef.lower-case-secret-of-a-token'],
    ['wJal/rXUt', 's3://AKIA:wJal/rXUt@bucket/prefix'],
    ['5d672d79c1', 'https://s3.example/b?X-Amz-Signature=5d672d79c1&x=1'],
    ['MIGHAgEA', '-----BEGIN PRIVATE KEY-----\nMIGHAgEA\n-----END PRIVATE KEY-----']
  ]
  for (const [secret = '', text = ''] of texts) {
    const error = new Error('outer', { cause: new Error(text) })
    const line = JSON.stringify(logFields({ requestId: text, [text]: [text], error }))
    assert.ok(!line.includes(secret.slice(0, 8)), line)
  }
})

test('ordinary texts stay as they are', () => {
  const texts = ['ab'.repeat(32), 's3://bucket/prefix', 'http://n1:8801/kv/cart/alice@example.com']
  for (const text of texts) assert.equal(redact(text), text)
})
