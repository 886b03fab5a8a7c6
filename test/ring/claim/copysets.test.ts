import assert from 'node:assert/strict'
import { it } from 'node:test'
import { copysetsOf } from '../../../ring/claim/copysets.ts'
import { initialMembersOf, memberOf } from '../arbitraries.ts'
import { ChangingCluster } from './changing-cluster.ts'

it('finds the groups of a table through chains of shared partitions', () => {
  const table = [['d', 'c'], ['a', 'e'], ['f'], ['b', 'c'], []]
  assert.deepEqual(copysetsOf(table), [['a', 'e'], ['b', 'c', 'd'], ['f']])
})

it('makes eight groups of three hosts with eight processes', () => {
  const members = [...'abc'].flatMap((host) =>
    Array.from({ length: 8 }, (_, at) => memberOf(`${host}.${at}`, { host }))
  )
  const hosts = copysetsOf(new ChangingCluster(members).table).map((ids) =>
    ids.map(([host]) => host)
  )
  assert.deepEqual(hosts, Array(8).fill(['a', 'b', 'c']))
})

it('makes a larger group rather than overload the members beside a heavy one', () => {
  const cluster = new ChangingCluster([
    ...initialMembersOf(11),
    memberOf('big', { zone: 'z0', weight: 3 })
  ])
  assert.ok(cluster.imbalance < 1.06, `the imbalance is ${cluster.imbalance}`)
  assert.ok(copysetsOf(cluster.table).length > 1)
})

for (const sizes of [
  [1, 5, 6],
  [2, 10, 10],
  [1, 20, 20],
  [1, 30]
]) {
  it(`keeps few partners in zones of ${sizes} members, founded at once or one by one`, () => {
    const members = sizes
      .flatMap((size, zone) => Array.from({ length: size }, (_, at) => ({ zone, at })))
      .sort((a, b) => a.at - b.at)
      .map(({ zone, at }) => memberOf(`n${zone}.${at}`, { zone: `z${zone}` }))
    const grown = new ChangingCluster(members.slice(0, 5))
    for (let count = 6; count <= members.length; count++) grown.change(members.slice(0, count))
    for (const { partners, imbalance } of [new ChangingCluster(members), grown]) {
      assert.ok(partners <= 6, `${partners} partners`)
      assert.ok(imbalance < 1.09, `the imbalance is ${imbalance}`)
    }
  })
}

for (const zones of [1, 2, 3, 4]) {
  it(`founds groups of three to five with equal members in ${zones} zone(s)`, () => {
    for (const count of [12, 13, 14, 25, 47, 100]) {
      const cluster = new ChangingCluster(initialMembersOf(count, zones))
      assert.ok(cluster.partners <= 3, `${count} members have ${cluster.partners} partners`)
      assert.ok(cluster.imbalance < 1.08, `${count} members: ${cluster.imbalance}`)
    }
  })
}
