import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { provingLife } from './proving-life.ts'
import { soundProvingKinds, wentWrong } from './proving-lives.ts'

const livesOfEachKind = 15

describe('watermarks and collection are safe in every life', () => {
  for (const kind of soundProvingKinds) {
    test(kind.name, async () => {
      let collected = 0
      for (let seed = 1; seed <= livesOfEachKind; seed++) {
        const outcome = await provingLife(seed, kind)
        assert.equal(wentWrong(outcome), false, `seed ${seed}: ${JSON.stringify(outcome)}`)
        collected += outcome.collected
      }
      assert.ok(collected > 0, 'nothing was ever collected')
    })
  }
})
