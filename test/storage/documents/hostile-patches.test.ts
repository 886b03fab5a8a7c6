import assert from 'node:assert/strict'
import { test } from 'node:test'
import { applyPatches } from '../../../storage/documents/apply-patches.ts'
import { noIncrements } from '../../../storage/documents/counter.ts'
import { emptyDocument, emptyField, type Field } from '../../../storage/documents/document.ts'
import { encodeDocument } from '../../../storage/documents/document-codec.ts'
import { importOf } from '../../../storage/documents/document-versions.ts'
import { type PatchGroup, parseOperations } from '../../../storage/documents/patch.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { DotGenerator } from '../../../storage/versions/dot-generator.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'

/** Applies the patches to a new document as one group, and returns the error code of each, or `ok`. */
function outcomesOf(...lists: object[][]): string[] {
  const terms = { ttlMs: null, defaultTtlMs: 0, observed: null }
  const patches = lists.map((ops) => ({ ...terms, operations: parseOperations(ops) }))
  const group: PatchGroup = { patches, refusals: new Map() }
  const limits = { siblingsMax: 10, contextEntriesMax: 36, objectBytesMax: 1e9 }
  applyPatches(
    keyOf(Buffer.from('b'), Buffer.from('k')),
    { versions: [], localActor: null },
    group,
    new DotGenerator(new SeededRandom(1), null),
    { ...limits, mode: 'siblings', nowMs: 1, expiryMs: () => 1 },
    { isProven: () => false, confirmation: null, stateBytesMax: 2 ** 20 }
  )
  return patches.map((patch) => group.refusals.get(patch)?.code ?? 'ok')
}

const times = <T>(length: number, make: (i: number) => T) =>
  Array.from({ length }, (_, i) => make(i))
const counters = (prefix: string, suffix = '') =>
  times(1000, (i) => ({ op: 'increment', path: `${prefix}/${i}${suffix}` }))

test('a patch cannot copy the same deleted counters again and again', () => {
  const repeated = times(200, () => ({ op: 'delete', path: '/a' }))
  const distinct = times(1000, (i) => ({ op: 'delete', path: `/a/${i}` }))
  assert.deepEqual(outcomesOf(counters('/a'), repeated, distinct), ['ok', 'bad_body', 'ok'])
})

test('a document has a limited number of fields, however short their names are', () => {
  const deep = '/'.repeat(10)
  assert.deepEqual(outcomesOf(counters('/a', deep), counters('/b', deep)), [
    'ok',
    'value_too_large'
  ])
})

test('a group does not encode a full document once for each of its patches', () => {
  const set = (path: string, length: number) => [{ op: 'set', path, value: 'x'.repeat(length) }]
  const tooLarge = times(20, () => set('/b', 1000))
  const outcomes = outcomesOf(set('/a', 2 ** 20 - 500), ...tooLarge, [{ op: 'delete', path: '/a' }])
  assert.deepEqual(
    [0, 1, 20, 21].map((i) => outcomes[i]),
    ['ok', 'value_too_large', 'overloaded', 'ok']
  )
})

test('an import refuses forged states', () => {
  const stateOf = (fields: Field[]) => {
    const children = new Map(fields.map((field, i) => [String(i), field]))
    return encodeDocument({ ...emptyDocument(), root: { ...emptyField(), children } })
  }
  const counter = (base: bigint): Field => ({
    facts: new Map([['c', []]]),
    children: new Map(),
    counter: { added: { ...noIncrements, base, round: 1 }, removed: noIncrements }
  })
  const copy =
    (...given: Buffer[]) =>
    () =>
      importOf(given, [], 0)
  const valid = stateOf([counter(2n ** 54n)])
  assert.doesNotThrow(copy(valid))
  assert.throws(copy(stateOf([counter(10n ** 39n)])), { code: 'bad_body' })
  assert.throws(copy(valid, valid), { code: 'bad_body' })
  assert.throws(copy(stateOf(Array(100_001).fill(emptyField()))), { code: 'bad_body' })
})
