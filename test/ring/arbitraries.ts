import fc from 'fast-check'
import { BucketTable } from '../../ring/bucket-table.ts'
import type {
  BucketRecord,
  ClusterMetadata,
  Member,
  QuorumSpec
} from '../../ring/cluster-metadata.ts'

/** A member with defaults for the fields that a test leaves out. */
export function memberOf(id: string, fields: Partial<Member> = {}): Member {
  return {
    id,
    version: 1,
    state: 'normal',
    http: '127.0.0.1:8801',
    peer: '127.0.0.1:9801',
    zone: '',
    region: '',
    weight: 1,
    joinedAt: 0,
    removedAt: 0,
    ...fields
  }
}

/** Founders with ascending ids, assigned to the zones round-robin. */
export function foundersOf(count: number, zones = 1): Member[] {
  return Array.from({ length: count }, (_, index) =>
    memberOf(`n${String(index).padStart(3, '0')}`, { zone: `z${index % zones}` })
  )
}

// Deep equality compares prototypes.
const plain = { noNullPrototype: true } as const

// Few distinct values, so that generated records often collide.
const memberRecords: fc.Arbitrary<Member> = fc
  .record(
    {
      id: fc.constantFrom('a', 'b', 'c', 'd'),
      version: fc.integer({ min: 0, max: 3 }),
      state: fc.constantFrom('joining', 'normal', 'leaving', 'removed'),
      http: fc.constantFrom('h1', 'h2'),
      peer: fc.constantFrom('p1', 'p2'),
      zone: fc.constantFrom('', 'z1', 'z2'),
      region: fc.constantFrom('', 'eu', 'us'),
      weight: fc.integer({ min: 1, max: 4 })
    },
    plain
  )
  .map((member) => memberOf(member.id, member))

const quorums = fc.constantFrom<QuorumSpec | null>(null, 1, 2, 'one', 'quorum', 'each_quorum')

const bucketRecords: fc.Arbitrary<BucketRecord> = fc.record(
  {
    version: fc.integer({ min: 0, max: 2 }),
    writer: fc.constantFrom('a', 'b'),
    properties: fc.option(
      fc.record(
        {
          conflict: fc.constantFrom('siblings', 'lww'),
          ttlSeconds: fc.constantFrom(null, 1, 60),
          r: quorums,
          w: quorums
        },
        plain
      )
    )
  },
  plain
)

export const bucketTables: fc.Arbitrary<BucketTable> = fc
  .array(fc.tuple(fc.constantFrom('x', 'y', '__proto__'), bucketRecords), { maxLength: 3 })
  .map((records) => BucketTable.of(records))

/** Few distinct ids, so that two samples share one about half of the time. */
export const clusterIds: fc.Arbitrary<readonly string[]> = fc
  .subarray(['a', 'b', 'c', 'd'], { maxLength: 3 })
  .map((digits) => digits.map((digit) => digit.repeat(32)))

/** Valid metadata. */
export const documents: fc.Arbitrary<ClusterMetadata> = fc.record(
  {
    members: fc
      .array(memberRecords, { maxLength: 4 })
      .map((members) => new Map(members.map((member) => [member.id, member]))),
    buckets: bucketTables,
    sealed: fc.boolean(),
    ids: clusterIds
  },
  plain
)
