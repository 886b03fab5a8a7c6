import assert from 'node:assert/strict'
import { it } from 'node:test'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { initialMembersOf, memberOf } from '../arbitraries.ts'
import { ChangingCluster, meanOf } from './changing-cluster.ts'

for (const zones of [1, 2, 3, 4]) {
  it(`equal members in ${zones} zone(s) keep few partners and an even load through 200 random changes, and move little`, () => {
    const random = new SeededRandom(`changes in ${zones} zones`)
    const cluster = new ChangingCluster(initialMembersOf(24 * zones, zones))
    const moved = Array.from({ length: 200 }, (_, turn) => {
      const { members } = cluster
      const { zone } = random.pick(initialMembersOf(zones, zones))
      const joins = members.length === 12 || (members.length < 100 && random.chance(0.5))
      const leaver = random.pick(members)
      const shares = cluster.change(
        joins
          ? [...members, memberOf(`j${turn}`, { zone })]
          : members.filter((member) => member !== leaver)
      )
      if (turn % 10 < 9) return shares
      assert.ok(cluster.partners <= 4, `${cluster.partners} partners in turn ${turn}`)
      assert.ok(cluster.imbalance < 1.09, `the imbalance is ${cluster.imbalance} in turn ${turn}`)
      return shares
    })
    assert.ok(meanOf(moved) <= 2.3, `a change moves ${meanOf(moved)} fair shares`)
  })
}
