import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type FillRun, formatFillReport, summarizeFills } from './report.ts'

function runOf(scenario: string, seconds: number, more: Partial<FillRun> = {}): FillRun {
  const receiver = { cpuMicros: 1e6, anonymousBytesMax: 1e8 }
  return { scenario, seconds, rows: 1000, bytes: 1e6, writtenBytes: 2e6, receiver, ...more }
}

test('a ratio is the median of the ratios in each turn, and is missing without its baseline', () => {
  const turns = [
    [runOf('copy', 1), runOf('idle', 2)],
    [runOf('copy', 2), runOf('idle', 20)],
    [runOf('copy', 4), runOf('idle', 5)]
  ]
  const text = formatFillReport(summarizeFills(turns.flat()))
  assert.match(text, /^idle fill \/ plain copy, rate +0\.50$/m)
  const alone = formatFillReport(summarizeFills([runOf('idle', 2)]))
  assert.match(alone, /^idle fill \/ plain copy, rate +-$/m)
})

test('the time left is compared with the truth, and missing estimates are counted', () => {
  const timeLeft = [
    { reported: 5, real: 20 },
    { reported: null, real: 15 },
    { reported: 30, real: 10 }
  ]
  const text = formatFillReport(summarizeFills([runOf('idle', 25, { timeLeft })]))
  assert.match(text, /^time left \/ truth, least and most +0\.25 +3\.00$/m)
  assert.match(text, /^ {2}polls without a time left +1$/m)
})
