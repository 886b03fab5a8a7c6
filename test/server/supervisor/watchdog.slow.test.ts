import assert from 'node:assert/strict'
import { test } from 'node:test'
import { canSharePorts } from '../../../server/config/processes.ts'
import { activityOf } from '../../../server/supervisor/watchdog.ts'

test('the kernel reports the activity of a process', { skip: !canSharePorts }, () => {
  const { isRunnable, cpuMs } = activityOf(process.pid)
  assert.ok(isRunnable && cpuMs > 0)
  assert.deepEqual(activityOf(-1), { isRunnable: false, cpuMs: 0 })
})
