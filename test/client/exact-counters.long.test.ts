import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { AnnealClient } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../processes/harness/server-process.ts'

const clients = 16
const counters = 100
const increments = 10_000
const frozenMs = 3000

const cluster = await ClusterProcess.start()
after(() => cluster.stop())
const checker = new AnnealClient({ nodes: cluster.urls, timeoutMs: 60_000 })
await checker.setBucket('counters', { type: 'consistent' })

async function killAndRestart(node: ServerProcess): Promise<void> {
  await node.end('SIGKILL')
  await node.start()
}

async function freezeAndResume(node: ServerProcess): Promise<void> {
  await node.freeze()
  await setTimeout(frozenMs)
  node.signal('SIGCONT')
}

test('a client whose clock is wrong still increments once', async (t) => {
  const { now } = Date
  for (const [index, errorMs] of [-3_600_000, 3_600_000].entries()) {
    const clock = t.mock.method(Date, 'now', () => now() + errorMs)
    const client = new AnnealClient({ nodes: cluster.urls, timeoutMs: 60_000 })
    assert.equal((await client.increment('counters', 'clock')).value, BigInt(index + 1))
    clock.mock.restore()
  }
})

test('no increment fails or counts twice while the nodes are killed and frozen', async () => {
  const faults = [killAndRestart, freezeAndResume].flatMap((fault) =>
    cluster.nodes.map((node) => () => fault(node))
  )
  const writers = Array.from(
    { length: clients },
    () => new AnnealClient({ nodes: cluster.urls, timeoutMs: 60_000 })
  )
  const failures: string[] = []
  // Each fault has its share of the increments, so that all of them meet traffic on a machine of any speed.
  for (const [index, fault] of faults.entries()) {
    let next = Math.floor((index * increments) / faults.length)
    const end = Math.floor(((index + 1) * increments) / faults.length)
    const underWay = Promise.withResolvers<void>()
    const faultAt = next + 10 * clients
    const work = async (client: AnnealClient) => {
      while (next < end) {
        if (next === faultAt) underWay.resolve()
        const key = `c${next++ % counters}`
        const startMs = performance.now()
        await client.increment('counters', key).catch((error) => {
          failures.push(
            `fault ${index}, after ${Math.round(performance.now() - startMs)} ms: ${error}`
          )
        })
      }
    }
    await Promise.all([underWay.promise.then(fault), ...writers.map(work)])
    await cluster.settled()
  }
  assert.deepEqual(failures, [])
  for (let counter = 0; counter < counters; counter++) {
    const read = await checker.get('counters', `c${counter}`)
    assert.equal(read.kind === 'value' && read.text(), String(increments / counters))
  }
})
