import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import { AuditLog } from '../../../server/gateway/audit-log.ts'

const error = new AnnealError('unauthenticated', 'no token')

function auditLog() {
  const lines: Record<string, unknown>[] = []
  const write = (fields: object) => void lines.push({ ...fields })
  const time = { ms: 0 }
  const audit = new AuditLog(
    { debug: write, info: write, warn: write, error: write },
    { now: () => time.ms, monotonic: () => time.ms },
    { set: () => ({}), clear: () => {}, atEndOfTick: () => {} }
  )
  const refuse = (address: string, name: string | null = null) =>
    audit.refusal({ address, describe: () => ({}) }, name, error)
  return { audit, lines, time, refuse }
}

test('a flood from one address is counted, and hides no other refusal', () => {
  const { audit, lines, time, refuse } = auditLog()
  for (; time.ms < 10_000; time.ms++) refuse('10.0.0.1')
  assert.equal(lines.length, 109)
  refuse('10.0.0.2')
  refuse('10.0.0.1', 'shop')
  audit.summarize()
  assert.deepEqual(
    lines.slice(109).map(({ address, tokenName, leftOut }) => leftOut ?? [address, tokenName]),
    [['10.0.0.2', null], ['10.0.0.1', 'shop'], 10_000 - 109]
  )
})

test('a flood from many addresses is bounded too', () => {
  const { audit, lines, time, refuse } = auditLog()
  for (; time.ms < 10_000; time.ms++) refuse(`address-${time.ms}`)
  audit.summarize()
  assert.ok(lines.length <= 351, `${lines.length} lines`)
  assert.ok(JSON.stringify(lines.at(-1)).length < 2000)
})

test('rejected actions have a budget, and applied ones have none', () => {
  const { audit, lines } = auditLog()
  const caller = { address: '10.0.0.1', describe: () => ({}) }
  for (const status of [400, 200])
    for (let i = 0; i < 1000; i++) audit.action(caller, 'ops', status, {})
  assert.equal(lines.length, 300 + 1000)
})
