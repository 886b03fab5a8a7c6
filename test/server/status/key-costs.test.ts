import assert from 'node:assert/strict'
import { test } from 'node:test'
import { keyFindings, withKeysAsCause } from '../../../server/status/assess/key-findings.ts'
import { mergeHotKeys, visibleHotKeys } from '../../../server/status/collect/hot-keys.ts'
import { KeyCosts } from '../../../server/status/collect/key-costs.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import { seededRandom } from '../../support/seeded-random.ts'

const everything = { name: 'root', role: 'admin', buckets: ['*'], expiresAtMs: 0 } as const
const objectKey = (key: string, bucket = 'b') => keyOf(Buffer.from(bucket), Buffer.from(key))
const values = (count: number, size: number): Versions =>
  Array(count).fill({ size, tombstone: false, expiresAtMs: 0 })

function replica() {
  const time = { ms: 0 }
  const clock = { now: () => time.ms, monotonic: () => time.ms }
  const costs = new KeyCosts(clock, seededRandom(1), { observe() {} })
  /** Describes a cluster of three such replicas. */
  const describe = (isDropped = () => false) => {
    const reports = Array(3).fill({ hotKeys: [], ...costs.report({ isDropped }) })
    const hotKeys = mergeHotKeys(reports)
    const findings = keyFindings(reports, hotKeys)
    return { hotKeys, texts: findings.map(({ severity, text }) => `${severity}: ${text}`) }
  }
  return { time, costs, describe }
}

test('three large writes a second stand out among five thousand small ones, until the key shrinks', () => {
  const { time, costs, describe } = replica()
  const small = Array.from({ length: 1000 }, (_, i) => objectKey(`k${i % 2 === 0 ? i % 30 : i}`))
  const [large, one] = [objectKey('large'), values(1, 100)]
  for (let i = 0; i < 300_000; i++, time.ms += 0.2) {
    costs.noteWrite(small[i % 1000] ?? large, one)
    if (i % 1667 === 0) costs.noteWrite(large, values(1, 600_000))
  }
  const { hotKeys, texts } = describe()
  const shown = visibleHotKeys(hotKeys, everything)
  const place = shown.findIndex(({ key }) => key === 'large')
  assert.ok(place >= 10, 'it is not among the most requested')
  assert.ok(Math.abs((shown[place]?.bytesPerSecond ?? 0) - 1.8e6) < 0.4e6)
  assert.match(texts.join('\n'), /^warning: key "large" of bucket "b" has 586 KiB, and .* MiB\/s$/)
  const slow = {
    severity: 'problem',
    kind: 'speed',
    text: 'n1 is slow',
    advice: 'check it'
  } as const
  assert.match(
    withKeysAsCause([slow], hotKeys)[0]?.advice ?? '',
    /^a large key is busy.* check it$/
  )

  costs.noteWrite(large, one)
  assert.deepEqual(describe().texts, [])
  assert.deepEqual(withKeysAsCause([slow], describe().hotKeys), [slow])
})

test('attachments get one note, and do not displace a key with many siblings', () => {
  const { time, costs, describe } = replica()
  costs.noteStored(objectKey('cart', 'carts'), values(9, 10))
  costs.noteStored(objectKey('usual', 'carts'), values(8, 10))
  for (let i = 0; i < 100; i++) costs.noteWrite(objectKey(`photo${i}`), values(1, 2 ** 20 - i))
  time.ms += 3_600_000
  const note = 'info: key "photo0" of bucket "b" is very large: it has 1.0 MiB'
  assert.deepEqual(describe().texts, [
    'warning: key "cart" of bucket "carts" has 9 siblings, with 90 bytes together',
    note
  ])
  assert.deepEqual(describe(() => true).texts, [], 'the buckets were dropped')
  costs.noteWrite(objectKey('cart', 'carts'), null)
  assert.deepEqual(describe().texts, [note])
})
