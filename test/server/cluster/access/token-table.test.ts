import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { noBytes } from '../../../../core/bytes.ts'
import { DecodeError } from '../../../../core/errors.ts'
import {
  decodeToken,
  encodeToken,
  type TokenRecord
} from '../../../../server/cluster/access/token-record.ts'
import { TokenTable } from '../../../../server/cluster/access/token-table.ts'
import { tokenRecords } from '../../peers/codec/bodies.ts'

const idOf = (number: number) => number.toString(16).padStart(16, '0')
const tokenOf = (number: number): TokenRecord => ({
  id: idOf(number),
  name: `t${number}`,
  role: 'read',
  buckets: ['*'],
  hash: new Uint8Array(32),
  createdBy: 'root',
  createdAtMs: 1,
  expiresAtMs: 0,
  revokedAtMs: 0
})

test('merges agree in any order, and none undoes a revocation', () => {
  const clashing = fc.tuple(tokenRecords, fc.nat(2)).map(([one, id]) => ({ ...one, id: idOf(id) }))
  const property = fc.property(fc.array(clashing), (tokens) => {
    const [forward, backward] = [new TokenTable(), new TokenTable()]
    for (const token of tokens) forward.merge([token])
    backward.merge([...tokens, ...tokens].reverse())
    assert.deepEqual(forward.all, backward.all)
    assert.deepEqual(forward.digest, backward.digest)
    for (const { id, revokedAtMs } of tokens) {
      if (revokedAtMs > 0) assert.notEqual(forward.get(id)?.revokedAtMs, 0)
    }
  })
  fc.assert(property)
})

test('a large table travels in pages, and an equal one not at all', () => {
  const full = new TokenTable(Array.from({ length: 1500 }, (_, number) => tokenOf(number)))
  const empty = new TokenTable()
  let pages = 0
  let after = ''
  do {
    const page = full.differing(empty.digest, after)
    empty.merge(page.tokens)
    after = page.next
    pages++
  } while (after !== '')
  assert.ok(pages > 2)
  assert.deepEqual(empty.all, full.all)
  assert.deepEqual(full.differing(empty.digest, ''), { tokens: [], next: '' })
})

test('only changes are stored', () => {
  const stored: unknown[] = []
  const table = new TokenTable([tokenOf(1)], async (changes) => void stored.push(...changes))
  const revoked = { ...tokenOf(1), revokedAtMs: 5 }
  for (const token of [tokenOf(1), revoked, tokenOf(1)]) table.merge([token])
  table.clear()
  assert.deepEqual(stored, [
    [idOf(1), revoked],
    [idOf(1), null]
  ])
  assert.deepEqual(table.digest, noBytes)
})

test('a malformed record of a peer is refused', () => {
  const wire = encodeToken(tokenOf(1))
  const flaws = [
    { role: 'owner' },
    { id: '~' },
    { name: 'a\nb' },
    { hash: new Uint8Array(31) },
    { buckets: [] },
    { expiresAtMs: 2n ** 63n }
  ]
  for (const flaw of flaws) assert.throws(() => decodeToken({ ...wire, ...flaw }), DecodeError)
})
