import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeObjectKey } from '../../../storage/rows/keys.ts'
import { applyWrite, type Held, type WriteRules } from '../../../storage/versions/apply-write.ts'
import { DotGenerator } from '../../../storage/versions/dot-generator.ts'
import { merge } from '../../../storage/versions/merge.ts'
import { emptyVector } from '../../../storage/versions/version-vector.ts'
import { seededRandom } from '../../support/seeded-random.ts'
import { writeOf } from '../open-store.ts'

const key = makeObjectKey(Buffer.alloc(8, 7), Buffer.from('bucket'), Buffer.from('key'))
const rules: WriteRules = {
  mode: 'siblings',
  siblingsMax: 100,
  objectBytesMax: 1e6,
  contextEntriesMax: 100,
  nowMs: 1000,
  expiryMs: () => 1000
}

test('a reverted row that has learned of its last write does not cover a lost sibling', () => {
  const replica = new DotGenerator(seededRandom(1), null)
  const fallback = new DotGenerator(seededRandom(2), null)
  const put = (node: DotGenerator, row: Held | null, text: string, context = emptyVector) =>
    applyWrite(key, row, writeOf(Buffer.from(text), { context }), node, rules)

  const first = put(replica, null, 'first')
  const unseen = put(replica, first, 'unseen', first.context)
  const last = put(replica, unseen, 'last', first.context)
  const hinted = put(fallback, null, 'hinted', last.context)
  // The row reverts to the first write, and then receives the hint, whose context names the last write.
  const versions = merge(first.versions, hinted.versions, 'siblings')
  const next = put(replica, { versions, localActor: first.localActor }, 'next', hinted.context)
  const final = put(replica, next, 'final', next.context)

  const repaired = merge(last.versions, final.versions, 'siblings')
  assert.deepEqual(repaired.map(({ value }) => String(value)).sort(), ['final', 'unseen'])
})
