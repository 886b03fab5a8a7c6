import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { create, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { DecodeError } from '../../../../core/errors.ts'
import { metadataMembersMax } from '../../../../core/limits.ts'
import {
  type ClusterMetadataSchema,
  GossipedSchema,
  GossipSchema,
  PongSchema
} from '../../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { emptyMetadata, metadataDigest } from '../../../../server/cluster/cluster-metadata.ts'
import { decodeColdBody, encodeColdBody } from '../../../../server/peers/codec/cold-codec.ts'
import { clusterId, layoutOf, memberOf } from '../../../ring/arbitraries.ts'

function gossip(metadata: MessageInitShape<typeof ClusterMetadataSchema>): Uint8Array {
  return toBinary(GossipSchema, create(GossipSchema, { metadata }))
}

const member = {
  id: 'n1',
  version: 1n,
  state: 'normal',
  http: 'h:1',
  peer: 'p:1',
  weight: 1
}

describe('cluster metadata from a peer', () => {
  test('is accepted if it is valid', () => {
    const body = decodeColdBody('gossip', gossip({ members: [member] }))
    assert.ok(body.kind === 'gossip' && body.metadata !== null)
    assert.equal(body.metadata.members.get('n1')?.weight, 1)
  })

  test('keeps its digest through a round trip', () => {
    const metadata = {
      ...emptyMetadata,
      members: new Map([['n1', memberOf('n1', { zone: 'größer', weight: 3 })]]),
      id: clusterId,
      layouts: [layoutOf(0, ['n1'])]
    }
    const body = decodeColdBody(
      'gossip',
      encodeColdBody({ kind: 'gossip', metadata, knownDigest: '' })
    )
    assert.ok(body.kind === 'gossip' && body.metadata !== null)
    assert.equal(metadataDigest(body.metadata), metadataDigest(metadata))
  })

  const refused: readonly (readonly [string, MessageInitShape<typeof ClusterMetadataSchema>])[] = [
    ['a state that does not exist', { members: [{ ...member, state: 'asleep' }] }],
    ['an id with a slash', { members: [{ ...member, id: '../n1' }] }],
    ['a version that no number holds', { members: [{ ...member, version: 2n ** 60n }] }],
    [
      'more members than a cluster may have',
      {
        members: Array.from({ length: metadataMembersMax + 1 }, (_, i) => ({
          ...member,
          id: `n${i}`
        }))
      }
    ]
  ]
  for (const [what, metadata] of refused) {
    test(`with ${what} is refused`, () => {
      assert.throws(() => decodeColdBody('gossip', gossip(metadata)), DecodeError)
    })
  }

  test('is optional in a request and in a response', () => {
    const answer = decodeColdBody('gossiped', toBinary(GossipedSchema, create(GossipedSchema)))
    assert.ok(answer.kind === 'gossiped')
    assert.equal(answer.metadata, null)
    const asking = decodeColdBody('gossip', toBinary(GossipSchema, create(GossipSchema)))
    assert.ok(asking.kind === 'gossip')
    assert.equal(asking.metadata, null)
  })
})

test('a clock out of range is refused', () => {
  for (const clockMs of [Number.POSITIVE_INFINITY, Number.NaN, 1e300, -1]) {
    const pong = toBinary(PongSchema, create(PongSchema, { clockMs }))
    assert.throws(() => decodeColdBody('pong', pong), DecodeError, String(clockMs))
  }
})
