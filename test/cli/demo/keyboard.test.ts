import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { test } from 'node:test'
import { readKeys } from '../../../cli/demo/keyboard.ts'

class FakeInput extends EventEmitter {
  isRaw = false
  isRead = false

  setRawMode(isRaw: boolean): void {
    this.isRaw = isRaw
  }

  resume(): this {
    this.isRead = true
    return this
  }

  pause(): this {
    this.isRead = false
    return this
  }

  press(keys: string): void {
    this.emit('data', Buffer.from(keys))
  }
}

test('keys map to commands in either case, and other keys are ignored', () => {
  const input = new FakeInput()
  const kinds: string[] = []
  readKeys(input, ({ kind }) => kinds.push(kind))
  input.press('kRdp?q\u0003\u0004x\n\u001b')
  assert.deepEqual(kinds, ['kill', 'revive', 'diverge', 'repair', 'help', 'stop', 'stop', 'stop'])
})

test('keys are read one by one, and the terminal is restored', () => {
  const input = new FakeInput()
  const kinds: string[] = []
  const restore = readKeys(input, ({ kind }) => kinds.push(kind))
  assert.deepEqual([input.isRaw, input.isRead], [true, true])
  input.press('k')
  input.press('z?\u0003')
  assert.deepEqual(kinds, ['kill', 'help', 'stop'])
  restore()
  assert.deepEqual([input.isRaw, input.isRead], [false, false])
  input.press('k')
  assert.equal(kinds.length, 3)
})
