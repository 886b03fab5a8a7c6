import assert from 'node:assert/strict'
import { test } from 'node:test'
import { figuresOf, onsetMs, requestLimitMs, runOpenLoop, type Send } from './open-loop.ts'

const neverStop = new AbortController().signal
const fourRequests = { fromMs: -20, untilMs: 20, rate: 100 }

test('the load sends each request without waiting for the earlier ones', async () => {
  const sent: string[] = []
  const allSent = Promise.withResolvers<void>()
  const send: Send = async ({ operation, node }) => {
    sent.push(`${operation} at ${node}`)
    if (sent.length === 4) allSent.resolve()
    await allSent.promise
    if (operation === 'put') throw new Error('the write was refused')
  }
  const samples = await runOpenLoop(send, fourRequests, neverStop)
  assert.deepEqual(sent, ['get at 0', 'get at 1', 'put at 0', 'put at 1'])
  assert.deepEqual(
    samples.map(({ dueMs }) => dueMs),
    [-20, -10, 0, 10]
  )
  assert.equal(figuresOf(samples).failed, 2)
})

test('the latency of a late request counts from the time at which it was due', async () => {
  const blockFor20Ms: Send = async () =>
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
  const samples = await runOpenLoop(blockFor20Ms, fourRequests, neverStop)
  // The last request is due after 30 ms, and cannot end before 80 ms have passed.
  assert.ok((samples.at(-1)?.latencyMs ?? 0) >= 49)
})

test('the figures separate the onset from the time after it', () => {
  const onset = [
    { dueMs: -10, latencyMs: 900 },
    { dueMs: onsetMs - 1, latencyMs: 700 }
  ]
  const later = Array.from({ length: 100 }, (_, index) => ({
    dueMs: onsetMs + index,
    latencyMs: 100 - index
  }))
  assert.deepEqual(figuresOf([...onset, ...later]), {
    onsetMaxMs: 900,
    p50Ms: 50,
    p99Ms: 99,
    failed: 0,
    requests: 102
  })
})

test('a failed request counts as the time limit', () => {
  const { onsetMaxMs, p99Ms } = figuresOf([0, onsetMs].map((dueMs) => ({ dueMs, latencyMs: null })))
  assert.deepEqual([onsetMaxMs, p99Ms], [requestLimitMs, requestLimitMs])
})
