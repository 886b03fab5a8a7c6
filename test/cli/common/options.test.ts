import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startFakeNode } from '../fake-node.ts'
import { run } from '../fake-terminal.ts'

const ambiguous = [
  ['bucket b --max-keys 10.000', /whole number/],
  ['bucket b --max-keys 10.00', /whole number/],
  ['bucket b --max-keys 1KiB', /whole number/],
  ['bucket b --max-bytes 10.000', /separate thousands/],
  ['bucket b --max-bytes 1.500MB', /separate thousands/],
  ['bucket b --ttl 86.400s', /separate thousands/],
  ['put b k v --ttl 3.000s', /separate thousands/],
  ['import - --revive 1.500h', /separate thousands/],
  ['backup verify /backups --rate 1.500MB', /separate thousands/],
  ['bench --seconds 1.800', /separate thousands/],
  ['bench --seconds 0x10', /takes a number/],
  ['ls b --limit 1.000', /whole number/],
  ['backup create “/backups”', /removes quotes/],
  ['doctor --data „/data“', /removes quotes/],
  ['salvage --data ‘/data’', /removes quotes/],
  ['demo --data «data»', /removes quotes/]
] as const

test('a number with two readings, or a path in typographic quotes, is refused before any request', async (t) => {
  const node = await startFakeNode(t, (_, response) => void response.destroy())
  for (const [line, reason] of ambiguous) {
    const { exitCode, stderr } = await run(line.split(' '), { env: { ANNEAL_NODE: node.url } })
    assert.equal(exitCode, 2, line)
    assert.match(stderr, reason, line)
  }
  assert.deepEqual(node.requests, [])
})
