import { after, test } from 'node:test'
import { assertLivesPass } from './runner/assert-lives.ts'
import { LifePool } from './runner/pool.ts'

const lives = 3
/** Shortened for a smoke test. `npm run sim` runs full lives. */
const shorter = { durationMs: 20_000 }

const pool = new LifePool()
after(() => pool.close())

test(`nothing goes wrong in the first seconds of ${lives} clusters`, () =>
  assertLivesPass(pool, 1, lives, shorter))
