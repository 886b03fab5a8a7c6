import { test } from 'node:test'
import { assertLivesPass } from './runner/assert-lives.ts'
import { LifePool } from './runner/pool.ts'

const lives = 3
/** Shortened for a smoke test. `npm run sim` runs full lives. */
const shorter = { durationMs: 20_000 }

test(`nothing goes wrong in the first seconds of ${lives} clusters`, async (t) => {
  // Other test files use the other cores, and a second thread would load and optimize the whole program again.
  const pool = new LifePool({ workers: 1 })
  t.after(() => pool.close())
  await assertLivesPass(pool, 1, lives, shorter)
})
