import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import fc from 'fast-check'
import { type ClusterMetadata, emptyMetadata } from '../../../server/cluster/cluster-metadata.ts'
import { ClusterState, defaultProperties } from '../../../server/cluster/cluster-state.ts'
import { foundersOf } from '../../ring/arbitraries.ts'
import { tokenRecords } from '../peers/codec/bodies.ts'
import { memoryTable } from './table/memory-table.ts'

const founders = foundersOf(3)

const members = new Map(founders.map((member) => [member.id, member]))
/** Metadata of release 0.1, which has no cluster ids. */
const beforeFirstWrite = { ...emptyMetadata, members }
const afterFirstWrite = { ...beforeFirstWrite, sealed: true }

function startedWith(stored: ClusterMetadata): ClusterState[] {
  return founders.map((self, index) => {
    const log = { debug() {}, info() {}, warn() {}, error() {} }
    const ring = { partitions: 16, replication: { n: 3 } }
    const newId = String(index + 1).repeat(32)
    const options = { self, ring, newId, log, persist: async () => {} }
    return new ClusterState(options, stored, memoryTable())
  })
}

describe('a cluster whose data was written by release 0.1', () => {
  test('is given one id, once the others are known to have none', () => {
    const members = startedWith(afterFirstWrite)
    const [lowest = assert.fail()] = members
    const areEqual = (id: string) =>
      members[founders.findIndex((founder) => founder.id === id)]?.digest === lowest.digest
    const giveAll = (isEqual: (id: string) => boolean) => {
      for (const member of members) member.assignId(isEqual)
      return members.map(({ identity }) => identity.ids.length)
    }
    assert.deepEqual(
      giveAll((id) => id !== founders[2]?.id),
      [0, 0, 0],
      'one is not upgraded yet'
    )
    assert.deepEqual(giveAll(areEqual), [1, 0, 0])
    for (const member of members) assert.ok(member.merge(lowest.metadata))
    assert.deepEqual(giveAll(areEqual), [1, 1, 1])
    for (const { identity } of members) assert.deepEqual(identity, lowest.identity)
  })
})

describe('a cluster that release 0.1 has founded and that has no data yet', () => {
  function assertOneCluster(nodes: readonly ClusterState[]): void {
    for (const node of nodes) node.seal()
    for (const node of nodes) for (const other of nodes) assert.ok(node.merge(other.metadata))
  }

  test('stays one if its members are upgraded and take writes while partitioned', () => {
    assertOneCluster(startedWith(beforeFirstWrite))
  })

  test('stays one if newer founders know each other only through a node of release 0.1', () => {
    const nodes = startedWith(emptyMetadata)
    for (const node of nodes) node.merge(beforeFirstWrite)
    assertOneCluster(nodes)
  })
})

test('a new node keeps its tokens and buckets only if it is a founder of the cluster that it joins', () => {
  const [first = assert.fail(), ...others] = startedWith(emptyMetadata)
  const [founder = assert.fail()] = others
  first.merge(founder.metadata)
  first.seal()
  const kept = others.map((node) => {
    for (const token of fc.sample(tokenRecords, 1)) node.tokens.put(token.id, token)
    node.setBucket('b', { ...defaultProperties, conflict: 'lww' })
    node.merge(first.metadata)
    return [node.tokens.size, node.conflictModeOf(Buffer.from('b'))]
  })
  assert.deepEqual(kept, [
    [1, 'lww'],
    [0, 'siblings']
  ])
})
