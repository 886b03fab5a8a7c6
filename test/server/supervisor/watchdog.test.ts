import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Watchdog } from '../../../server/supervisor/watchdog.ts'

function checksUntilKill(isRunnable: boolean, cpuMsPerCheck: number, watchdog = new Watchdog()) {
  let checks = 1
  while (!watchdog.check(() => ({ isRunnable, cpuMs: 60_000 + checks * cpuMsPerCheck }))) checks++
  return checks
}

test('a process that is frozen or spins is killed after about 15 checks', () => {
  assert.equal(checksUntilKill(false, 0), 15)
  assert.equal(checksUntilKill(true, 1000), 16)
  assert.equal(checksUntilKill(true, 4000), 16)
})

test('a process that waits for a core gets longer, but not for ever', () => {
  assert.equal(checksUntilKill(true, 250), 58)
  assert.equal(checksUntilKill(true, 0), 141)
})

test('a sign of life starts the count again', () => {
  const watchdog = new Watchdog()
  checksUntilKill(false, 0, watchdog)
  watchdog.reset()
  assert.equal(checksUntilKill(false, 0, watchdog), 15)
})
