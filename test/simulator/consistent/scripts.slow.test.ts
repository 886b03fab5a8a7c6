import assert from 'node:assert/strict'
import { test } from 'node:test'
import { play, scripts } from './play.ts'
import { randomScript } from './random-script.ts'

for (const name of Object.keys(scripts))
  test(name, async () => assert.deepEqual((await play(name)).violations, []))

for (let seed = 1; seed <= Number(process.env['RANDOM_SCRIPTS'] ?? 3); seed++) {
  const name = `random script ${seed}`
  test(name, async () => assert.deepEqual((await play(name, randomScript(seed))).violations, []))
}
