import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hotKeyTable } from '../../../cli/status/wording.ts'
import { HotKeys, mergeHotKeys, visibleHotKeys } from '../../../server/status/collect/hot-keys.ts'

test('finds a hot key among many, adds up nodes, hides other buckets, and forgets', () => {
  let [nowMs, seed] = [0, 1]
  const fraction = () => {
    seed = (seed * 48_271) % 2_147_483_647
    return seed / 2_147_483_647
  }
  const sketch = new HotKeys({ monotonic: () => nowMs }, { fraction })
  for (let i = 0; i < 300_000; i++, nowMs += 0.2)
    sketch.observe('b', i % 10 === 0 ? 'hot\u001b' : `k${i}`, true)
  const merged = mergeHotKeys([1, 2].map(() => ({ hotKeys: sketch.top(), measuredKeys: [] })))
  assert.equal(merged.length, 1)
  assert.ok(Math.abs((merged[0]?.readsPerSecond ?? 0) - 1000) < 200)
  assert.match(hotKeyTable(merged), /b\/hot\\u\{1b\}/)
  const grant = { name: 't', role: 'read', buckets: ['c*'], expiresAtMs: 0 } as const
  assert.deepEqual(visibleHotKeys(merged, grant), [])
  nowMs += 300_000
  assert.deepEqual(sketch.top(), [])
})
