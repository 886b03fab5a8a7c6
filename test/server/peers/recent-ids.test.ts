import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import fc from 'fast-check'
import { RecentIds } from '../../../server/peers/recent-ids.ts'

describe('RecentIds', () => {
  test('detects every duplicate in its window, and treats older ids as duplicates', () => {
    const ids = fc.array(
      fc.oneof(fc.integer({ min: 0, max: 50 }), fc.integer({ min: 0, max: 30_000 }))
    )
    fc.assert(
      fc.property(ids, (all) => {
        const recent = new RecentIds()
        const known = new Set<number>()
        let highest = 0
        for (const id of all) {
          const isOld = id === 0 || id <= highest - 8192
          assert.equal(recent.seen(id), isOld || known.has(id))
          known.add(id)
          highest = Math.max(highest, id)
        }
      })
    )
  })
})
