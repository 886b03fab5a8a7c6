import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import fc from 'fast-check'
import {
  decodeDotLists,
  decodeRanges,
  decodeRows,
  encodeDotLists,
  encodeRanges,
  encodeRows
} from '../../../repair/anti-entropy/column-codec.ts'
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
  type RequestFields,
  type ResponseFields
} from '../../../repair/anti-entropy/messages.ts'
import { encodeOffers } from '../../../repair/anti-entropy/peer-facts.ts'
import { decodeHeaders, encodeHeaders } from '../../../repair/anti-entropy/row-headers.ts'
import { partitionsMax } from '../../../ring/ring-position.ts'
import { dotLists, leafHeaders, partitionSets, rowLists } from './arbitraries.ts'
import { keyOf, version } from './memory-replica.ts'

const session = Buffer.alloc(8)
const viaRequest = (fields: RequestFields) => decodeRequest(encodeRequest({ session, ...fields }))
const viaResponse = (fields: ResponseFields) => decodeResponse(encodeResponse(fields))
const times = <T>(count: number, value: T) => new Array<T>(count).fill(value)

describe('a round trip through a message preserves', () => {
  test('partition sets and dots', () => {
    const law = fc.property(partitionSets, dotLists, (partitions, lists) => {
      const value = { equalRanges: encodeRanges(partitions), quarantined: encodeDotLists(lists) }
      const { step } = viaRequest({ step: { case: 'close', value } })
      assert.ok(step.case === 'close')
      assert.deepEqual(decodeRanges(step.value.equalRanges), partitions)
      const decoded = decodeDotLists(step.value.quarantined)
      for (const [i, list] of lists.entries()) assert.deepEqual(decoded[i] ?? [], list)
    })
    fc.assert(law)
  })

  test('rows', () => {
    const law = fc.property(rowLists, (rows) => {
      const decoded = [...decodeRows(viaResponse({ rows: encodeRows(rows) }).rows)]
      const content = ({ key, object }: (typeof decoded)[number]) => [key.row, object]
      assert.deepEqual(decoded.map(content), rows.map(content))
    })
    fc.assert(law)
  })

  test('row headers', () => {
    const law = fc.property(leafHeaders, (leaves) => {
      const { step } = viaResponse({ step: { case: 'compare', value: encodeHeaders(leaves) } })
      assert.ok(step.case === 'compare')
      assert.deepEqual(decodeHeaders(step.value), leaves)
    })
    fc.assert(law)
  })
})

describe('a message is rejected if it has too many', () => {
  const zeros = times(300_000, 0)
  const requests: Record<string, RequestFields> = {
    facts: { facts: times(20_000, {}) },
    wanted_facts: { wantedFacts: times(300_000, {}) },
    partitions: { partitions: times(5000, 0) },
    key_lengths: { rows: { keyLengths: times(20_000, 0) } },
    node_deltas: { step: { case: 'descend', value: { nodeDeltas: times(5000, 0) } } },
    leaf_deltas: { step: { case: 'compare', value: { leafDeltas: times(5000, 0) } } },
    lengths: { step: { case: 'close', value: { quarantined: { lengths: times(2_200_000, 0) } } } }
  }
  const responses: Record<string, ResponseFields> = {
    statuses: { step: { case: 'open', value: { statuses: times(300_000, 0 as const) } } },
    unmatched_deltas: {
      step: { case: 'compare', value: { unmatchedDeltas: times(1_100_000, 0) } }
    },
    proven_ranges: { step: { case: 'close', value: { provenRanges: zeros } } }
  }
  const excessOf = (field: string) => new RegExp(`DecodeError: .*: ${field} has more than`)
  for (const [field, fields] of Object.entries(requests)) {
    test(field, () => assert.throws(() => viaRequest(fields), excessOf(field)))
  }
  for (const [field, fields] of Object.entries(responses)) {
    test(field, () => assert.throws(() => viaResponse(fields), excessOf(field)))
  }

  test('bytes outside its rows', () => {
    const content = Buffer.alloc(33 * 1024 * 1024)
    assert.throws(() => viaRequest({ facts: [{ content }] }), /too large/)
    assert.throws(() => viaResponse({ facts: [{ content }] }), /too large/)
    viaRequest({ rows: encodeRows([{ key: keyOf('b', 'k'), object: content }]) })
  })
})

describe('the limits admit', () => {
  test('the opening of the largest cluster', () => {
    const partitions = Array.from({ length: partitionsMax }, (_, partition) => partition)
    const name = 'ab'.repeat(8)
    const offers = encodeOffers([
      { kind: 'table', name, partitions },
      ...partitions.map((p) => ({ kind: 'watermark', name, partitions: [p] }) as const)
    ])
    const wantedFacts = times(2 * partitionsMax, { name: session })
    const roots = times(partitionsMax, session)
    viaRequest({ wantedFacts, step: { case: 'open', value: { offers, roots } } })
    const statuses = times(partitionsMax, 2 as const)
    const childDigests = Buffer.alloc(96 * partitionsMax)
    viaResponse({ step: { case: 'open', value: { statuses, childDigests } } })
  })

  test('the fullest comparison and transfer', () => {
    const versions = [version('n1', [version('n2')])]
    const headers = encodeHeaders(times(256, times(400, { keyDigest: 1, youngMs: 0, versions })))
    const value = { ...headers, unmatchedDeltas: times(256_000, 1) }
    viaResponse({ step: { case: 'compare', value } })
    const rows = encodeRows(times(12_000, { key: keyOf('b', 'k'), object: session }))
    viaRequest({ rows, facts: times(13_000, { content: session }) })
  })
})
