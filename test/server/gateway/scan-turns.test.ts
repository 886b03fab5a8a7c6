import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RequestDeadline } from '../../../server/process/request-record.ts'
import { nothing, serve } from '../http/in-process-server.ts'

test('a listing waits for its turn for at most half of its timeout, and is then refused', async (t) => {
  const { gateway, url } = await serve(t, 2 ** 24, async () => nothing)
  t.mock.method(gateway.scans, 'admit', () => false)
  const waits = t.mock.method(gateway.scans, 'enqueue', async () => false).mock
  const response = await fetch(`${url}/kv/b?timeout=4000`)
  assert.match(await response.text(), /"overloaded".*too many scans|too many scans.*"overloaded"/)
  assert.ok((waits.calls[0]?.arguments[3] ?? Infinity) <= 2000)
})

test('a first step gets half of the time that a wait has left', () => {
  const clock = { now: () => 0, monotonic: () => 600 }
  assert.equal(new RequestDeadline(clock, 0, 1000, 'chosen').halved().leftMs, 200)
})
