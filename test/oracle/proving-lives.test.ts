import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { provingLife } from './proving-life.ts'
import { brokenProvingKinds, wentWrong } from './proving-lives.ts'

describe('the oracle detects a life', () => {
  for (const { noticedBy, rules: broken, ...sound } of brokenProvingKinds) {
    if (noticedBy === null || broken === undefined) continue
    test(sound.name, async () => {
      const seed = `seed ${noticedBy}`
      assert.equal(wentWrong(await provingLife(noticedBy, { ...sound, rules: broken })), true, seed)
      assert.equal(wentWrong(await provingLife(noticedBy, sound)), false, `${seed}, all rules kept`)
    })
  }
})

test('the same seed gives the same life', async () => {
  const options = { faults: { crash: true, oldDisk: true } }
  assert.deepEqual(await provingLife(5, options), await provingLife(5, options))
})
