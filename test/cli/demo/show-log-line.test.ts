import assert from 'node:assert/strict'
import { test } from 'node:test'
import { showLogLine } from '../../../cli/demo/show-log-line.ts'
import { createLog } from '../../../server/process/log.ts'

/** Returns what the demo prints for a warning of n1, without the time. */
function shown(fields: object, message: string): string {
  const lines: string[] = []
  const destination = { write: (line: string) => lines.push(showLogLine(line)) }
  createLog({ level: 'warn', pretty: false, node: 'n1', destination }).warn(fields, message)
  return lines.join().replace(/^\d\d:\d\d:\d\d /, '')
}

test('the log of the demo does not repeat what a sentence says', () => {
  const sentence = 'n2 is slow: its process pauses for 250 ms at a time'
  const fields = { slowNode: 'n2', symptom: 'pauses', ms: 250 }
  assert.equal(shown(fields, sentence), `warn: ${sentence}`)
})

test('the log of the demo keeps what a sentence leaves out', () => {
  assert.equal(
    shown({ peers: ['n2', 'n3'], count: 1, error: new Error('no route') }, 'n1 cannot connect'),
    'warn: n1 cannot connect (peers: n2, n3; count: 1; error: no route)'
  )
})

test('output that is no log line stays as it is', () => {
  for (const line of ['anneal: the port is in use', 'null', '{"a":1}', ''])
    assert.equal(showLogLine(line), line)
})
