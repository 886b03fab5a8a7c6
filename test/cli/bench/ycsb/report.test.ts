import assert from 'node:assert/strict'
import { test } from 'node:test'
import { summarizeRun } from '../../../bench/load-report.ts'
import { plotSizes } from '../../../bench/ycsb/plot.ts'
import { formatYcsbReport } from '../../../bench/ycsb/report.ts'
import type { SizeReport } from '../../../bench/ycsb/run-ycsb.ts'

const nothing = { sections: [], errors: {}, reconnects: 0, retries: 0, elapsedMs: 0 }
const idle = summarizeRun(nothing, { server: null, generator: 0 })

function sizeOf(keys: number, opsPerSecond: number, p99Ms: number): SizeReport {
  const fullSpeed = { ...idle, opsPerSecond, p99Ms: 777 }
  const paced = { ...idle, p99Ms }
  const workloads = [{ workload: 'b', distribution: 'zipfian', fullSpeed, rate: 1, paced }] as const
  return { keys, valueBytes: 1024, load: idle, memoryBytes: null, restartSeconds: null, workloads }
}

const sizes = [sizeOf(1000, 8000, 10), sizeOf(10_000, 4000, 20), sizeOf(100_000, 2000, 40)]

test('the bars are in proportion to the throughput and to the p99 of the paced run', () => {
  const text = formatYcsbReport(sizes)
  const bars = text.match(/#+/g)?.map((bar) => bar.length)
  assert.deepEqual(bars, [16, 4, 8, 8, 4, 16])
  assert.doesNotMatch(text, /777/)
})

test('the plot spaces sizes by their ratio, and draws larger figures higher', () => {
  const dots = [...plotSizes(sizes).matchAll(/<circle cx="(\d+)" cy="(\d+)"/g)]
  const [x1 = 0, x2 = 0, x3 = 0] = dots.map(([, x]) => Number(x))
  const ys = dots.map(([, , y]) => Number(y))
  assert.ok(x2 > x1 && x3 - x2 === x2 - x1)
  const steps = [0, 1, 3, 4].map((i) => Math.sign((ys[i] ?? 0) - (ys[i + 1] ?? 0)))
  assert.deepEqual(steps, [-1, -1, 1, 1])
})

test('a plot of one size, or of runs without a successful operation, has only finite numbers', () => {
  for (const few of [[], [sizeOf(1, 0, 0)]]) assert.doesNotMatch(plotSizes(few), /NaN|Infinity/)
})
