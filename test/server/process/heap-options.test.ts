import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { gibi, mebi } from '../../../core/limits.ts'
import { memoryBudget } from '../../../server/config/memory-budget.ts'
import {
  collectorFlagsOf,
  noPretenuring,
  prepareHeap
} from '../../../server/process/heap-options.ts'

const flagsOf = (memory: number) =>
  collectorFlagsOf(memoryBudget({ memory, rowCacheBytes: null, writeBufferBytes: null }))

test('this Node.js knows every option of V8 that a node sets', () => {
  const help = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' })
  const known = new Set(help.match(/(?<=^ {2})--[\w-]+/gm))
  const names = [noPretenuring, ...flagsOf(gibi)].map((flag) =>
    flag.replace(/(?<=^--)no-|=.*/g, '')
  )
  assert.notEqual(names.length, 0)
  assert.deepEqual(
    names.filter((name) => !known.has(name)),
    []
  )
})

test('a process goes on if V8 does not know an option', () => {
  const program = "v8.setFlagsFromString('--no-such-option'); console.log('started')"
  const { status, stdout } = spawnSync(process.execPath, ['-e', program], { encoding: 'utf8' })
  assert.deepEqual([status, stdout.trim().split('\n').at(-1)], [0, 'started'])
})

test('a small budget trades no memory for speed', () => {
  assert.deepEqual(flagsOf(511 * mebi), [])
})

/** Holds untouched Buffers, makes garbage, and posts the number of full collections. */
const holder = `
  const { parentPort, workerData } = require('node:worker_threads')
  globalThis.held = Array.from({ length: workerData / 2 ** 24 }, () => new Uint8Array(2 ** 24))
  const profiler = new (require('node:v8').GCProfiler)()
  profiler.start()
  for (let i = 0; i < 5000; i++) globalThis.garbage = [new Uint8Array(1000), Array(2000).fill(i)]
  parentPort.postMessage(profiler.stop().statistics.filter((one) => /Mark/.test(one.gcType)).length)`

for (const [what, storage, limits] of [
  ['the budget', { memory: gibi }, {}],
  ['limits.maxInFlightBytes', { memory: gibi / 2 }, { maxInFlightBytes: 400 * mebi }],
  ['storage.rowCacheBytes', { memory: gibi / 2, rowCacheBytes: gibi / 2 }, {}]
] as const) {
  test(`the Buffers that ${what} allows cause no run of full collections`, async () => {
    const resourceLimits = prepareHeap({
      storage: { rowCacheBytes: null, writeBufferBytes: null, ...storage },
      limits: { maxInFlightBytes: null, ...limits }
    })
    const worker = new Worker(holder, { eval: true, resourceLimits, workerData: 640 * mebi })
    const [collections] = await once(worker, 'message')
    assert.ok(collections <= 3, `${collections} full collections`)
  })
}
