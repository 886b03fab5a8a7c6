import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BackgroundTasks } from '../../../repair/schedule/background-tasks.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'

function setUp(run: () => Promise<void>) {
  const time = new VirtualTime()
  const warnings: string[] = []
  const backgroundTasks = new BackgroundTasks({
    timers: time.timers,
    random: new SeededRandom(1),
    log: {
      debug: () => {},
      info: () => {},
      warn: (_fields, message) => warnings.push(message),
      error: () => {}
    },
    pollMs: 1000,
    tasks: { task: () => run().then(() => 1000) }
  })
  return { time, warnings, backgroundTasks }
}

describe('background tasks', () => {
  it('repeat, even after a failure', async () => {
    let times = 0
    const { time, warnings, backgroundTasks } = setUp(async () => {
      times++
      if (times === 2) throw new Error('for once')
    })
    backgroundTasks.start()
    await time.advance(10_000)
    assert.ok(times >= 9 && times <= 11, `${times} times`)
    assert.deepEqual(warnings, ['a background task failed'])
    await backgroundTasks.stop()
    await time.advance(10_000)
    assert.ok(times <= 11)
  })

  it('never overlap themselves, and delay the stop until they end', async () => {
    let running = 0
    let finish = () => {}
    const { time, backgroundTasks } = setUp(async () => {
      assert.equal(++running, 1)
      await new Promise<void>((resolve) => {
        finish = resolve
      })
      running--
    })
    backgroundTasks.start()
    await time.advance(10_000)
    assert.equal(running, 1)
    let stopped = false
    const stopping = backgroundTasks.stop().then(() => {
      stopped = true
    })
    await time.advance(1000)
    assert.equal(stopped, false)
    finish()
    await stopping
    assert.equal(running, 0)
  })
})
