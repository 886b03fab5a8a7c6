import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Pace } from '../../../repair/pacing/rate-control.ts'
import { PeriodicScrub } from '../../../repair/schedule/periodic-scrub.ts'

const hourMs = 3_600_000
const leafCount = 16 * 1024
const smallRowBytes = 100

/** A node with evenly filled leaves, whose time passes only in the sleeps of the scrub. */
function nodeWith(rowsPerLeaf: number, bytesPerSecond = 2 ** 30, rowBytes = smallRowBytes) {
  const records = new Map<string, Buffer>()
  const node = { nowMs: 0, pace: { state: 'running', bytesPerSecond, reason: null } as Pace }
  const start = () =>
    new PeriodicScrub({
      store: {
        readMeta: (name) => records.get(name) ?? null,
        writeMeta: async (name, content) => void records.set(name, Buffer.from(content))
      },
      trees: { partitions: 16, keysIn: () => rowsPerLeaf * 1024 },
      keeper: {
        async scrubFrom(position, rowsMax) {
          const end = Math.min(leafCount, position + Math.ceil(rowsMax / rowsPerLeaf))
          const rows = (end - position) * rowsPerLeaf
          return {
            rows,
            bytes: rows * rowBytes,
            faultyLeaves: 0,
            next: end < leafCount ? end : null
          }
        }
      },
      governor: node,
      clock: { now: () => node.nowMs, monotonic: () => node.nowMs },
      acceptsWrites: () => true,
      pollMs: 1000,
      periodMs: 10 * hourMs,
      intervalMs: 60_000
    })
  /** Runs until the pass ends or the time is reached. Returns the hours that have passed by then. */
  async function run(scrub: PeriodicScrub, untilMs = Number.POSITIVE_INFINITY): Promise<number> {
    while (node.nowMs < untilMs) {
      const sleepMs = await scrub.run()
      if (scrub.counters.rounds > 0) break
      node.nowMs += sleepMs
    }
    return Math.round(node.nowMs / hourMs)
  }
  return { node, start, run }
}

test('a pass ends within the period, whatever the number of rows', async () => {
  for (const rowsPerLeaf of [5000, 60_000]) {
    const { start, run } = nodeWith(rowsPerLeaf)
    assert.equal(await run(start()), 8)
  }
})

test('a pass over large values hurries only as far as the period demands', async () => {
  const gigabytesInAnHour = async (rowsPerLeaf: number) => {
    const { start, run } = nodeWith(rowsPerLeaf, 2 ** 30, 100_000)
    const scrub = start()
    await run(scrub, hourMs)
    return Math.round(scrub.counters.rows / 10_000)
  }
  assert.equal(await gigabytesInAnHour(20), 15)
  assert.equal(await gigabytesInAnHour(500), 102)
})

test('a pass keeps its position and its deadline across a restart', async () => {
  const { start, run } = nodeWith(5000)
  await run(start(), 6 * hourMs)
  const restarted = start()
  assert.equal(Math.round(100 * restarted.progress), 75)
  assert.equal(await run(restarted), 8)
  assert.equal(start().progress, 0)
})

test('a pass reads nothing while repair is paused, and makes up for it', async () => {
  const { node, start, run } = nodeWith(5000)
  const scrub = start()
  await run(scrub, hourMs)
  const [{ rows }, { pace }] = [scrub.counters, node]
  node.pace = { state: 'paused', bytesPerSecond: 0, reason: '' }
  await run(scrub, 4 * hourMs)
  assert.equal(scrub.counters.rows, rows)
  node.pace = pace
  assert.equal(await run(scrub), 8)
})

test("a pass stays within the governor's bandwidth, even if it is late then", async () => {
  const { start, run } = nodeWith(5000, (5000 * leafCount * smallRowBytes) / (20 * 3600))
  assert.equal(await run(start()), 20)
})
