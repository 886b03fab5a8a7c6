import assert from 'node:assert/strict'
import { createCipheriv, createDecipheriv, hkdfSync } from 'node:crypto'
import { test } from 'node:test'
import { Envelope, KeyMismatch } from '../../../backup/format/encryption.ts'
import { ByteWriter } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'

const key = 'k'.repeat(32)
const content = Buffer.from('a value that compresses badly')

for (const [name, envelope] of Object.entries({
  plain: new Envelope(null),
  encrypted: new Envelope(key)
})) {
  test(`${name}: a part is refused if a byte changes, its end is cut off, or it is moved`, () => {
    const part = envelope.seal('here', content, new ByteWriter()).finish()
    assert.deepEqual(envelope.open('here', part), content)
    assert.throws(() => envelope.open('there', part), DecodeError)
    for (let at = 0; at < part.length; at++) {
      const changed = Buffer.from(part.map((byte, i) => (i === at ? byte ^ (1 << (at % 8)) : byte)))
      assert.throws(() => envelope.open('here', changed), DecodeError)
      assert.throws(() => envelope.open('here', part.subarray(0, at)), DecodeError)
    }
  })
}

test('an encrypted part can be read as the decision record describes it', () => {
  const part = new Envelope(key).seal('here', content, new ByteWriter()).finish()
  assert.ok(!part.includes('compresses'))
  const aesKey = hkdfSync('sha256', key, part.subarray(9, 41), 'anneal backup here', 32)
  const aes = createDecipheriv('aes-256-gcm', Buffer.from(aesKey), Buffer.alloc(12)).setAuthTag(
    part.subarray(-16)
  )
  const frame = Buffer.concat([aes.update(part.subarray(41, -16)), aes.final()])
  assert.deepEqual(frame, content)
})

test('a missing, wrong or needless key is told apart from damage', () => {
  for (const [sealer, opener] of [
    [key, null],
    [key, `${key}!`],
    [null, key]
  ] as const) {
    const part = new Envelope(sealer).seal('here', content, new ByteWriter()).finish()
    assert.throws(() => new Envelope(opener).open('here', part), KeyMismatch)
  }
  assert.throws(() => new Envelope('hunter2'), /at least 32 characters/)
})

test('a key with invisible bytes seals as the clean one, and still opens what 0.8.0 has sealed with it', () => {
  const saved = `\ufeff${key} \r\n`
  const part = new Envelope(saved).seal('here', content, new ByteWriter()).finish()
  assert.deepEqual(new Envelope(key).open('here', part), content)

  const salt = Buffer.alloc(32, 7)
  const id = hkdfSync('sha256', saved, '', 'anneal backup key id', 8)
  const aesKey = Buffer.from(hkdfSync('sha256', saved, salt, 'anneal backup here', 32))
  const aes = createCipheriv('aes-256-gcm', aesKey, Buffer.alloc(12))
  const head = [Buffer.of(2), Buffer.from(id), salt]
  const earlier = Buffer.concat([...head, aes.update(content), aes.final(), aes.getAuthTag()])
  assert.deepEqual(new Envelope(saved).open('here', earlier), content)
  assert.throws(() => new Envelope(saved).forCleanKey().open('here', earlier), KeyMismatch)
})
