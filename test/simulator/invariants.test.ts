import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'

/** The forms in which the simulator names an invariant: as an argument of a report, or as the field `invariant`. */
const reports = [
  /(?:violat(?:e|ion)\(|#fail\(thread,)\s*'([a-z ]+)'/g,
  /\binvariant: '([a-z ]+)'/g,
  /\binvariant: \w+ \? '([a-z ]+)' : '([a-z ]+)'/g
]

function reportedInvariants(): string[] {
  return readdirSync(import.meta.dirname, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts') && !file.endsWith('.test.ts'))
    .map((file) => readFileSync(join(import.meta.dirname, file), 'utf8'))
    .flatMap((source) => reports.flatMap((pattern) => [...source.matchAll(pattern)]))
    .flatMap((match) => match.slice(1))
}

function documentedInvariants(): string[] {
  const page = readFileSync(join(import.meta.dirname, '../../docs/internals/testing.md'), 'utf8')
  const section = page.split(/^#+ /m).find((text) => text.startsWith('Invariants\n')) ?? ''
  return [...section.matchAll(/^\| `([a-z ]+)`/gm)].map(([, name = '']) => name)
}

test('the table of invariants lists exactly those that the simulator reports', () => {
  assert.deepEqual(documentedInvariants().toSorted(), [...new Set(reportedInvariants())].toSorted())
})
