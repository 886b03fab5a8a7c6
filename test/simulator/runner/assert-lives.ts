import assert from 'node:assert/strict'
import type { LifeReport } from '../life.ts'
import type { LifePool, LifeTask } from './pool.ts'
import { describeFailure } from './report.ts'

/** Runs the lives of these seeds and asserts that they pass. */
export async function assertLivesPass(
  pool: LifePool,
  from: number,
  count: number,
  override: LifeTask['override']
): Promise<void> {
  let next = from
  const liveOn = async () => {
    while (next < from + count) await assertLifePasses(pool, { seed: next++, override })
  }
  await Promise.all(Array.from({ length: pool.workers }, liveOn))
}

/** Asserts that the life violates no invariant. */
export async function assertLifePasses(pool: LifePool, task: LifeTask): Promise<LifeReport> {
  const report = await pool.run(task)
  if (report.violations.length > 0) assert.fail(describeFailure(task, report, null))
  return report
}
