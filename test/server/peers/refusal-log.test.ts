import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RefusalLog } from '../../../server/peers/refusal-log.ts'

function refusalLog() {
  const details: unknown[] = []
  const write = (fields: object) => void details.push(Reflect.get(fields, 'detail'))
  const log = { debug: write, info: write, warn: write, error: write }
  return { refusals: new RefusalLog(log, { now: () => 0, monotonic: () => 0 }), details }
}

test('a stranger gets one line, whatever it calls itself', () => {
  const { refusals, details } = refusalLog()
  for (let i = 0; i < 1000; i++) refusals.refused(`10.0.0.1:${i}`, 'secret', `n${i}`, 'incoming')
  refusals.refused('10.0.0.2:1', 'secret', 'another host', 'incoming')
  assert.deepEqual(details, ['n0', 'another host'])
})

test('strangers at many addresses neither fill the log nor hide the refusal of a peer', () => {
  const { refusals, details } = refusalLog()
  for (let i = 0; i < 1000; i++) refusals.refused(`host-${i}:1`, 'secret', 'stranger', 'incoming')
  refusals.refused('10.0.0.2:1', 'partitions', 'peer', 'incoming')
  assert.deepEqual(details.slice(255), ['stranger', 'peer'])
})

test('a stranger with another protocol version gets one line, whatever it calls itself', () => {
  let lines = 0
  const log = { debug() {}, info() {}, warn() {}, error: () => void lines++ }
  const refusals = new RefusalLog(log, { now: () => 0, monotonic: () => 0 })
  for (let i = 0; i < 1000; i++) {
    refusals.refused(`10.0.0.9:${2000 + i}`, 'protocol', `node x${i} speaks version 3`, 'incoming')
  }
  assert.equal(lines, 1)
})
