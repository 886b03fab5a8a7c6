import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { describe, test } from 'node:test'
import { promisify } from 'node:util'
import {
  scheduleEndOfTick,
  systemClock,
  systemRandom,
  systemTimers
} from '../../../server/process/system-ports.ts'

describe('system timers', () => {
  test('fire once, and not when cleared', { timeout: 120_000 }, async () => {
    let fired = 0
    const cleared = systemTimers.set(() => assert.fail('cleared'), 1)
    systemTimers.clear(cleared)
    await new Promise<void>((resolve) => {
      const held = setTimeout(() => assert.fail('the timer never fired'), 60_000)
      systemTimers.set(() => {
        fired++
        systemTimers.set(() => {
          clearTimeout(held)
          resolve()
        }, 5)
      }, 1)
    })
    assert.equal(fired, 1)
    systemTimers.clear(cleared)
    systemTimers.clear({})
  })

  test('a delay longer than Node.js can wait for does not fire at once', async () => {
    const far = systemTimers.set(() => assert.fail('fired 292 years early'), 2 ** 43)
    await new Promise<void>((resolve) => setTimeout(resolve, 3))
    systemTimers.clear(far)
  })

  test('a timer alone does not keep the process alive', { timeout: 120_000 }, async () => {
    const url = new URL('../../../server/process/system-ports.ts', import.meta.url).href
    const program = `import { systemTimers } from '${url}'; systemTimers.set(() => {}, 3_600_000)`
    await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])
  })

  test('end-of-tick callbacks run in order, after microtasks, in one immediate', async () => {
    const log: string[] = []
    await new Promise<void>((resolve) => {
      systemTimers.atEndOfTick(() => {
        log.push('first')
        systemTimers.atEndOfTick(() => {
          log.push('next tick')
          resolve()
        })
        void Promise.resolve().then(() => log.push('after the tick'))
      })
      systemTimers.atEndOfTick(() => log.push('second'))
      void Promise.resolve().then(() => log.push('continuation'))
    })
    assert.deepEqual(log, ['continuation', 'first', 'second', 'after the tick', 'next tick'])
  })

  test('scheduleEndOfTick runs the callbacks of earlier immediates in the same tick, once', async () => {
    const log: string[] = []
    setImmediate(() => systemTimers.atEndOfTick(() => log.push('waited')))
    scheduleEndOfTick()
    setImmediate(() => log.push('ended'))
    scheduleEndOfTick()
    await new Promise((resolve) => setImmediate(resolve))
    assert.deepEqual(log, ['waited', 'ended'])
  })

  test('a callback that throws does not cancel the others', { timeout: 120_000 }, async () => {
    const url = new URL('../../../server/process/system-ports.ts', import.meta.url).href
    const program = `
      import { systemTimers } from '${url}'
      process.on('uncaughtException', (error) => console.log(error.message))
      systemTimers.atEndOfTick(() => { throw new Error('thrown') })
      systemTimers.atEndOfTick(() => {
        console.log('second')
        systemTimers.atEndOfTick(() => console.log('third'))
        throw new Error('thrown again')
      })
      systemTimers.atEndOfTick(() => console.log('last'))`
    const { stdout } = await promisify(execFile)(process.execPath, [
      '--input-type=module',
      '-e',
      program
    ])
    assert.deepEqual(stdout.trim().split('\n'), [
      'thrown',
      'second',
      'thrown again',
      'last',
      'third'
    ])
  })
})

describe('system clock and random', () => {
  test('the monotonic clock does not go back, the wall clock is the time of day', () => {
    let lastMs = systemClock.monotonic()
    for (let i = 0; i < 1000; i++) {
      const nowMs = systemClock.monotonic()
      assert.ok(nowMs >= lastMs)
      lastMs = nowMs
    }
    const [beforeMs, wallMs, afterMs] = [Date.now(), systemClock.now(), Date.now()]
    assert.ok(beforeMs <= wallMs && wallMs <= afterMs)
  })

  test('random bytes have the requested length, do not repeat, and are not overwritten', () => {
    const all = Array.from({ length: 2000 }, () => systemRandom.bytes(16))
    const seen = new Set(all.map((bytes) => Buffer.from(bytes).toString('hex')))
    assert.equal(seen.size, all.length)
    assert.equal(seen.size, new Set(all.map((bytes) => bytes.join())).size)
    for (const length of [0, 1, 4095, 4096, 4097, 100_000]) {
      assert.equal(systemRandom.bytes(length).length, length)
    }
    const kept = systemRandom.bytes(16)
    const copy = Uint8Array.from(kept)
    for (let i = 0; i < 1000; i++) systemRandom.bytes(16)
    assert.deepEqual(kept, copy)
  })

  test('fractions lie in [0, 1) and in every part of it', () => {
    const tenths = new Set<number>()
    for (let i = 0; i < 2000; i++) {
      const fraction = systemRandom.fraction()
      assert.ok(fraction >= 0 && fraction < 1)
      tenths.add(Math.floor(fraction * 10))
    }
    assert.equal(tenths.size, 10)
  })
})
