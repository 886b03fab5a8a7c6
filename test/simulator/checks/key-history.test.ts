import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KeyHistory, type WriteRecord } from './key-history.ts'

/** A history with two acknowledged puts, and a delete whose client has seen the given ones. */
function deleteAfterTwoPuts(mode: 'lww' | 'siblings', seen: number[]) {
  const history = new KeyHistory('key', mode)
  const begin = (id: number, kind: WriteRecord['kind'], known: number[]) => {
    const unknown = { confirmations: [], givenUpMs: null, coordinator: null }
    const record = { id, kind, seen: new Set(known), takesAll: false, invokedMs: id, node: 'n1' }
    const write: WriteRecord = { ...record, ...unknown }
    history.begin(write)
    return write
  }
  history.acknowledge(begin(1, 'put', []), { atMs: 1.5, replicas: 3, copies: 3 })
  history.acknowledge(begin(2, 'put', [1]), { atMs: 2.5, replicas: 3, copies: 3 })
  return { history, record: begin(3, 'delete', seen) }
}

test('a refused delete excuses no loss', () => {
  const { history, record } = deleteAfterTwoPuts('lww', [1])
  assert.deepEqual(history.refuse(record, 4), [])
  assert.deepEqual(history.judgeEnd([2], 0), [])
  assert.notDeepEqual(history.judgeEnd([], 0), [])
})

test('a delete may be refused only under last-write-wins, and only if it has missed a put', () => {
  for (const { history, record } of [
    deleteAfterTwoPuts('lww', [1, 2]),
    deleteAfterTwoPuts('siblings', [1])
  ]) {
    assert.deepEqual(history.refuse(record, 4), ['refused delete 3 without a reason'])
  }
})
