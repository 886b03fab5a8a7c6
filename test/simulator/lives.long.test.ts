import assert from 'node:assert/strict'
import { after, describe, test } from 'node:test'
import { drawParameters } from './life-parameters.ts'
import { assertLifePasses, assertLivesPass } from './runner/assert-lives.ts'
import { LifePool } from './runner/pool.ts'
import {
  changingGroups,
  changingRegions,
  clones,
  comingAndGoing,
  interruptedFills,
  restoring
} from './situations.ts'

const repeatedSeeds = [2, 30]

const pool = new LifePool()
after(() => pool.close())

describe('lives of whole clusters', () => {
  test('four lives of full length', () => assertLivesPass(pool, 1001, 4, {}))

  test('no confirmed write is lost while two of five nodes join and leave and the network splits', async () => {
    const tasks = [1, 2].map((seed) => ({ seed, override: comingAndGoing(drawParameters(seed)) }))
    await Promise.all(tasks.map((task) => assertLifePasses(pool, task)))
  })

  test('nothing is lost while copysets change, or while regions are added and retired', async () => {
    const tasks = [changingGroups, changingRegions].map((situation) => ({
      seed: 1,
      override: situation(drawParameters(1))
    }))
    await Promise.all(tasks.map((task) => assertLifePasses(pool, task)))
  })

  test('backups and restores under faults undo no later write, and repeat exactly', async () => {
    const tasks = [1, 2, 3, 3].map((seed) => ({ seed, override: restoring(drawParameters(seed)) }))
    const reports = await Promise.all(tasks.map((task) => assertLifePasses(pool, task)))
    assert.equal(reports[2]?.traceDigest, reports[3]?.traceDigest)
  })

  test('a node that waits to join in another region holds up no tombstone', async () => {
    const seed = 1798592361452
    const override = { ...changingRegions(drawParameters(seed)), cloneProbability: 0 }
    await assertLifePasses(pool, { seed, override })
  })

  test('a member that is no replica reads the hints that the replica cannot reach', async () => {
    const seed = 1798594136830
    const override = { ...changingRegions(drawParameters(seed)), cloneProbability: 0 }
    await assertLifePasses(pool, { seed, override })
  })

  test('a fill loses and resurrects nothing although its source and its receiver crash', async () => {
    const tasks = [1, 2].map((seed) => ({ seed, override: interruptedFills(drawParameters(seed)) }))
    const reports = await Promise.all(tasks.map((task) => assertLifePasses(pool, task)))
    for (const side of ['source', 'receiver'] as const) {
      const hasCrashed = reports.some(({ streamCrashes }) => (streamCrashes?.[side] ?? 0) > 0)
      assert.ok(hasCrashed, `no ${side} crashed during a stream`)
    }
  })

  test('a wiped node and a replacement lose and resurrect nothing as clones', async () => {
    const seeds = { wiped: 1798600000004, replacement: 1798600000101 }
    for (const kind of ['wiped', 'replacement'] as const) {
      const seed = seeds[kind]
      const report = await assertLifePasses(pool, { seed, override: clones(drawParameters(seed)) })
      assert.ok((report.clones?.[kind] ?? 0) > 0, `the life has no clone of the kind ${kind}`)
    }
  })

  test('the same seed gives the same life, to the last message', async () => {
    for (const seed of repeatedSeeds) {
      const lives = [1, 2].map(() => pool.run({ seed, override: {} }))
      const [one, other] = await Promise.all(lives)
      assert.ok(one && other)
      assert.equal(one.traceDigest, other.traceDigest, `seed ${seed}`)
      assert.deepEqual(one, other)
    }
  })
})

test('an endless life is aborted and reported, and the next one runs', async () => {
  const impatient = new LifePool({ workers: 1, lifeCpuMsMax: 1, pollMs: 10 })
  try {
    const lives = [1, 2].map((seed) => impatient.run({ seed, override: {} }))
    for (const report of await Promise.all(lives)) {
      assert.deepEqual(
        report.violations.map(({ invariant }) => invariant),
        ['endless']
      )
    }
  } finally {
    await impatient.close()
  }
})
