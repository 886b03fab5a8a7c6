import assert from 'node:assert/strict'
import { test } from 'node:test'
import { membersMax } from '../../../core/limits.ts'
import type { Member } from '../../../ring/member.ts'
import { withoutRegions } from '../../../ring/replication.ts'
import { emptyMetadata } from '../../../server/cluster/cluster-metadata.ts'
import { ClusterState } from '../../../server/cluster/cluster-state.ts'
import { layoutOf, memberOf } from '../../ring/arbitraries.ts'
import { silentLog } from '../../support/silent-log.ts'
import { memoryTable } from './table/memory-table.ts'

/** The state of the node `new`, once it has met a cluster of n1 and `membersMax` further nodes in this state. */
function stateBeside(state: Member['state'], own: readonly Member[] = []) {
  const ring = { partitions: 1, replication: withoutRegions(3) }
  const cluster = new ClusterState({ self: memberOf('new'), ring, log: silentLog }, memoryTable())
  const further = Array.from({ length: membersMax }, (_, i) => memberOf(`m${i}`, { state }))
  const members = new Map([memberOf('n1'), ...further, ...own].map((one) => [one.id, one]))
  cluster.merge({ ...emptyMetadata, id: 'a'.repeat(32), members, layouts: [layoutOf(0, ['n1'])] })
  cluster.announceSelf()
  return cluster.self?.state
}

test('members that have left or were removed leave room for a new node', () => {
  assert.equal(stateBeside('removed'), 'joining')
  assert.equal(stateBeside('left'), 'joining')
})

test('a full cluster takes neither a new node nor one that has left', () => {
  assert.equal(stateBeside('joining'), undefined)
  assert.equal(stateBeside('joining', [memberOf('new', { state: 'left' })]), 'left')
})
