import assert from 'node:assert/strict'
import { test } from 'node:test'
import { play, scripts } from './play.ts'

for (const name of Object.keys(scripts))
  test(name, async () => assert.deepEqual((await play(name)).violations, []))
