import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from 'fast-check'
import { toHex } from '../../../../core/bytes.ts'
import type { BucketRecord } from '../../../../server/cluster/buckets/bucket-record.ts'
import { BucketTable } from '../../../../server/cluster/buckets/bucket-table.ts'
import { bucketTables } from '../../../ring/arbitraries.ts'

const record = (version: number): BucketRecord => ({ version, writer: 'a', properties: null })

function tableOf(count: number): BucketTable {
  return BucketTable.of(Array.from({ length: count }, (_, i) => [`bucket-${i}`, record(1)]))
}

/** Fetches all differing groups from `theirs`; returns the result and the pages. */
function fetched(ours: BucketTable, theirs: BucketTable, pageBytes: number) {
  const pages: BucketTable[] = []
  let from = 0
  let table = ours
  do {
    const { buckets, next } = theirs.differing(table.groupDigests, from, pageBytes)
    assert.ok(next === 0 || next > from)
    table = table.merge(buckets)
    pages.push(buckets)
    from = next
  } while (from > 0)
  return { table, pages }
}

describe('a table of buckets', () => {
  it('holds and counts its records', () => {
    fc.assert(
      fc.property(bucketTables, (table) => {
        const records = new Map(table)
        assert.equal(table.size, records.size)
        const configured = [...records.values()].filter(({ properties }) => properties !== null)
        assert.equal(table.configured, configured.length)
        for (const [name, found] of records) assert.equal(table.get(name), found)
        assert.equal(table.get('toString'), undefined)
      })
    )
  })

  it('merges commutatively, associatively and idempotently', () => {
    fc.assert(
      fc.property(bucketTables, bucketTables, bucketTables, (a, b, c) => {
        const merged = a.merge(b)
        assert.deepEqual(merged, b.merge(a))
        assert.deepEqual(merged.merge(c), a.merge(b.merge(c)))
        assert.equal(merged.merge(a), merged)
        assert.equal(merged.merge(b), merged)
      })
    )
  })

  it('has the same digest as another table only if they are equal', () => {
    fc.assert(
      fc.property(bucketTables, bucketTables, (a, b) => {
        const isEqual = a.merge(b) === a && b.merge(a) === b
        assert.equal(toHex(a.digest) === toHex(b.digest), isEqual)
      })
    )
  })

  it('lists the changes that turn another table into it', () => {
    fc.assert(
      fc.property(bucketTables, bucketTables, (a, b) => {
        const records = new Map(a)
        for (const [name, changed] of b.changesSince(a)) {
          assert.notEqual(changed, a.get(name) ?? null)
          if (changed === null) records.delete(name)
          else records.set(name, changed)
        }
        assert.deepEqual(BucketTable.of(records), b)
      })
    )
  })

  it('becomes equal to another once both have fetched what differs, in pages of any size', () => {
    fc.assert(
      fc.property(
        bucketTables,
        bucketTables,
        fc.integer({ min: 1, max: 200 }),
        (a, b, pageBytes) => {
          const first = fetched(a, b, pageBytes).table
          const second = fetched(b, first, pageBytes).table
          assert.deepEqual(first, a.merge(b))
          assert.deepEqual(second, first)
        }
      )
    )
  })

  // Nodes that group buckets differently would never find their tables equal.
  it('has the digests that all releases agree on', () => {
    const table = BucketTable.of([
      ['carts', { version: 3, writer: 'n1', properties: null }],
      [
        'größer/日本',
        {
          version: 7,
          writer: 'n2',
          properties: { conflict: 'lww', ttlSeconds: 60, r: 2, w: 'all' }
        }
      ]
    ])
    assert.equal(toHex(BucketTable.empty.digest), '9478ffb5c1e93c4a70eb2dcffe06516c')
    assert.equal(toHex(table.digest), 'e212f79964443f4d78e50c28200da037')
  })
})

describe('of 10,000 buckets', () => {
  const table = tableOf(10_000)
  const changed = table.merge(BucketTable.of([['bucket-7', record(2)]]))

  it('one that has changed is found without looking at the others', () => {
    assert.deepEqual([...changed.changesSince(table)], [['bucket-7', record(2)]])
    const shared = changed.groups.filter((group, i) => group === table.groups[i])
    assert.equal(shared.length, table.groups.length - 1)
  })

  it('a node that lacks a change fetches one group of them', () => {
    const { table: after, pages } = fetched(table, changed, 64 * 1024)
    assert.deepEqual(after, changed)
    const sizes = pages.map(({ size }) => size)
    assert.ok(sizes.length === 1 && (sizes[0] ?? 0) < 100, `${sizes}`)
  })

  it('a new node fetches all in pages of bounded size', () => {
    const { table: after, pages } = fetched(BucketTable.empty, table, 64 * 1024)
    assert.deepEqual(after, table)
    assert.ok(pages.length > 5 && pages.every(({ size }) => size < 1500), `${pages.length} pages`)
  })
})
