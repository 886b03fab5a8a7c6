import assert from 'node:assert/strict'
import { test } from 'node:test'
import { readCpuMicros } from './process-cpu.ts'

test('CPU time is known only for running processes on Linux', async () => {
  const own = await readCpuMicros([process.pid])
  const used = process.cpuUsage()
  // The two clocks differ by their granularity, 10 ms each for user and system time.
  if (process.platform === 'linux')
    assert.ok(own !== null && own <= used.user + used.system + 20_000)
  else assert.equal(own, null)
  assert.equal(await readCpuMicros([]), null)
  assert.equal(await readCpuMicros([process.pid, 2 ** 30]), null)
})
