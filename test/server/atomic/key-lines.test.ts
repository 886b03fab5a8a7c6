import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deadlinesOf } from '../../../core/waiting.ts'
import { KeyLines } from '../../../server/atomic/key-lines.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'

/** Lets `count` calls enter one line, and records the outcomes of those that have to wait. */
function lineOf(count: number) {
  const time = new VirtualTime()
  const lines = new KeyLines(deadlinesOf(time.timers))
  const callers = Array.from({ length: count }, () => ({ isConnected: true }))
  const outcomes: string[] = []
  for (const [i, caller] of callers.entries()) {
    const turn = lines.enter('k', { ...ownRequest(time.clock, 1000), caller })
    if (turn !== true) void turn.then((has) => outcomes.push(`${i} ${has ? 'runs' : 'ends'}`))
  }
  const leave = () => {
    lines.leave('k')
    return time.advance(1)
  }
  return { time, callers, outcomes, leave }
}

test('two calls run at once, and the others follow in their order until half of their time is over', async () => {
  const { time, outcomes, leave } = lineOf(5)
  await leave()
  await leave()
  await time.advance(500)
  assert.deepEqual(outcomes, ['2 runs', '3 runs', '4 ends'])
})

test('a call whose client has left does not run, and the newest call goes next', async () => {
  const { callers, outcomes, leave } = lineOf(6)
  for (const i of [2, 5]) Object.assign(callers[i] ?? {}, { isConnected: false })
  await leave()
  await leave()
  assert.deepEqual(outcomes, ['2 ends', '5 ends', '4 runs', '3 runs'])
})

test('a commit on a busy key costs no more commands with 96 clients than with 24', async () => {
  const commandsPerCommit = async (clients: number) => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
    assert.ok(await cluster.start())
    await cluster.settle(changeBucket(cluster.nodeAt(0), 'c', { type: 'consistent' }))
    const part = { write: { value: Buffer.from('v'), contentType: 'text/plain' } }
    const calls = Array.from({ length: clients }, (_, i) => {
      const parts = new Map([`own-${i}`, 'shared'].map((key) => [key, part]))
      return cluster.nodeAt(i % 3).atomic.write('c', parts, { timeoutMs: 60_000 })
    })
    await cluster.settle(Promise.all(calls))
    const counts = [0, 1, 2].map((i) => cluster.nodeAt(i).requests.commands.proposer.counters)
    return counts.reduce((sum, { commands }) => sum + commands, 0) / clients
  }
  const [few, many] = [await commandsPerCommit(24), await commandsPerCommit(96)]
  assert.ok(many <= 1.25 * few && many <= 10, `${many} against ${few}`)
})
