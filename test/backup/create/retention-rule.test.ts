import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkKeepRule, notKept } from '../../../backup/create/retention-rule.ts'

function kept(times: readonly string[], rule: string): string[] {
  const backups = times.map((time) => ({ time, startedMs: Date.parse(`2027-${time}:00Z`) }))
  const expired = notKept(backups, rule)
  return backups.filter((backup) => !expired.includes(backup)).map(({ time }) => time)
}

test('7d,4w keeps a week of days and the first backup of four weeks', () => {
  const march = Array.from({ length: 31 }, (_, i) => `03-${String(i + 1).padStart(2, '0')}T02:00`)
  const days = kept(march, '7d,4w').map((time) => Number(time.slice(3, 5)))
  assert.deepEqual(days, [8, 15, 22, 25, 26, 27, 28, 29, 30, 31])
})

test('a backup after a mistake does not replace the first of the day', () => {
  assert.deepEqual(kept(['03-01T02:00', '03-01T11:00', '03-01T12:00'], '1d'), [
    '03-01T02:00',
    '03-01T12:00'
  ])
})

test('an outage deletes nothing, and a bare number keeps the latest', () => {
  const times = ['01-01T02:00', '01-02T02:00', '09-01T02:00']
  assert.deepEqual(kept(times, '3d'), times)
  assert.deepEqual(kept(times, '2'), times.slice(1))
})

test('a rule that would keep nothing is refused', () => {
  for (const rule of ['', '0', '0d', '7d,', '7x', '-1', '7 d'])
    assert.throws(() => checkKeepRule(rule), /not a retention rule/)
})
