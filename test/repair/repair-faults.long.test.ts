import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { RepairStatus } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../processes/harness/server-process.ts'
import { jsonOf, sendJson } from '../support/http-request.ts'
import { parseMetrics } from '../support/parse-metrics.ts'
import { ended, read, runOf, startRepair, treesOf } from '../support/repair-calls.ts'

const valueBytes = 1000
const keysPerBatch = 300
const onlyRepair = ['hints.enabled=false', 'readRepair.mode=off', 'repair.enabled=false']

async function write(node: ServerProcess, count: number, round: string): Promise<void> {
  const value = Buffer.from(round.padEnd(valueBytes, '.')).toString('base64')
  for (let from = 0; from < count; from += keysPerBatch) {
    const keys = Array.from({ length: Math.min(keysPerBatch, count - from) }, (_, i) => from + i)
    const ops = keys.map((key) => ({ op: 'put', bucket: 'b', key: `k${key}`, value }))
    const { results } = jsonOf<{ results: { status: number }[] }>(
      await sendJson(node.url, 'POST', '/kv/batch', { ops })
    )
    for (const { status } of results) assert.equal(status, 204)
  }
}

/** Waits until a session transfers rows and returns its peer. */
async function untilShipping(node: ServerProcess, id: string): Promise<string> {
  let peer = ''
  await node.until('ships rows', async () => {
    const { rowsReceived, state } = await runOf(node, id)
    assert.equal(state, 'running', 'the repair is slow enough to interrupt')
    const { sessions } = await read<RepairStatus>(node, '/admin/repair')
    peer = sessions[0]?.peer ?? ''
    return rowsReceived > 0 && peer !== ''
  })
  return peer
}

async function assertEqual(cluster: ClusterProcess, keys: number): Promise<void> {
  const [first] = cluster.nodes
  assert.ok(first)
  const trees = await treesOf(first)
  assert.equal(
    trees.reduce((sum, tree) => sum + tree.keys, 0),
    keys
  )
  for (const node of cluster.nodes) assert.deepEqual(await treesOf(node), trees)
}

describe('an interrupted anti-entropy session', () => {
  const keys = 900
  let cluster: ClusterProcess
  let round = 0

  before(async () => {
    cluster = await ClusterProcess.start({
      // Slow enough to interrupt.
      set: [...onlyRepair, 'repair.maxBytesPerSecond=524288']
    })
  })

  after(() => cluster.stop())

  /** Makes the third node miss all keys again and starts its repair. */
  async function shipping() {
    const [first, , third] = cluster.nodes
    assert.ok(first && third)
    await third.end('SIGKILL')
    await write(first, keys, `round ${++round}`)
    await third.start()
    await cluster.settled()
    const id = await startRepair(third, { mode: 'incremental' })
    const peer = await untilShipping(third, id)
    const sender = cluster.nodes.find((node) => node.id === peer)
    assert.ok(sender)
    return { third, sender, id }
  }

  async function endsWithTheNextRound(third: ServerProcess): Promise<void> {
    const run = await ended(third, await startRepair(third, { mode: 'incremental' }))
    assert.deepEqual([run.state, run.skipped], ['done', []], run.reason ?? '')
    await assertEqual(cluster, keys)
  }

  it('appears in the metrics of both sides while it runs', async () => {
    const { third, sender, id } = await shipping()
    const counted = async (node: ServerProcess, name: string) => {
      const answer = await fetch(`${node.url}/metrics`)
      return parseMetrics(await answer.text()).samples.get(name) ?? 0
    }
    // This is the pair's first session, so the metrics count no other.
    await third.until('counts the rows with its peer', async () => {
      const counts = await Promise.all([
        counted(third, `anneal_repair_rows_received_total{peer="${sender.id}"}`),
        counted(sender, `anneal_repair_rows_sent_total{peer="${third.id}"}`)
      ])
      assert.equal((await runOf(third, id)).state, 'running')
      return counts.every((count) => count > 0)
    })
    await ended(third, id)
  })

  it('neither loses data nor hangs if the sender dies', async () => {
    const { third, sender, id } = await shipping()
    await sender.end('SIGKILL')
    await sender.start()
    await cluster.settled()
    await ended(third, id)
    await endsWithTheNextRound(third)
  })

  it('leaves exact trees and no locks if the receiver dies', async () => {
    const { third } = await shipping()
    await third.end('SIGKILL')
    await third.start()
    await cluster.settled()
    for (const { verified } of await treesOf(third, true)) assert.equal(verified, true)
    await endsWithTheNextRound(third)
  })

  it('times out if the sender hangs, and is retried when the sender resumes', async () => {
    const { third, sender, id } = await shipping()
    sender.signal('SIGSTOP')
    await third.until(
      'has abandoned the session',
      async () => {
        const { sessions } = await read<RepairStatus>(third, '/admin/repair')
        return sessions.every(({ peer }) => peer !== sender.id)
      },
      45
    )
    sender.signal('SIGCONT')
    await cluster.settled()
    await ended(third, id)
    await endsWithTheNextRound(third)
  })

  it('writes no more rows after an operator cancels it', async () => {
    const { third, id } = await shipping()
    const answer = await fetch(`${third.url}/admin/repair/${id}`, { method: 'DELETE' })
    await answer.body?.cancel()
    assert.equal((await runOf(third, id)).state, 'cancelled')
    await third.until('has no session', async () => {
      const { sessions } = await read<RepairStatus>(third, '/admin/repair')
      return sessions.length === 0
    })
    const before = await treesOf(third)
    const { rowsReceived } = await runOf(third, id)
    assert.ok(rowsReceived < keys)
    assert.deepEqual(await treesOf(third), before)
    await endsWithTheNextRound(third)
  })
})

describe('repair under high foreground latency', () => {
  const keys = 1500
  let cluster: ClusterProcess

  before(async () => {
    cluster = await ClusterProcess.start({
      set: [
        ...onlyRepair,
        'repair.maxBytesPerSecond=262144',
        // No disk meets this target, so every request counts as slow.
        'repair.latencyTargetMs=1'
      ]
    })
  })

  after(() => cluster.stop())

  /** Runs `work` while eight clients write through the node. */
  async function besideClients<T>(node: ServerProcess, work: () => Promise<T>): Promise<T> {
    let stopped = false
    const user = async (): Promise<void> => {
      for (let i = 0; !stopped; i++) {
        const answer = await fetch(`${node.url}/kv/b/other${i % 50}`, { method: 'PUT', body: 'x' })
        await answer.body?.cancel()
      }
    }
    const users = Array.from({ length: 8 }, user)
    try {
      return await work()
    } finally {
      stopped = true
      await Promise.all(users)
    }
  }

  /** Starts a full repair, and reads its report in the same pause. A pause is short, but each minute has one. */
  async function startInOnePause(node: ServerProcess) {
    // `anneal_repair_pace` says "paused" from the start, because background repair is off.
    const isPaused = async () =>
      /^anneal_repair_rate_bytes_per_second 0$/m.test(
        await (await fetch(`${node.url}/metrics`)).text()
      )
    const resumptions = () => node.log.filter(({ msg }) => msg === 'repair is slowed').length
    for (;;) {
      await node.until('has paused its repair', isPaused, 90)
      const before = resumptions()
      const report = await runOf(node, await startRepair(node, { mode: 'full' }))
      if ((await isPaused()) && resumptions() === before) return report
      await ended(node, report.id)
    }
  }

  it('pauses routine work with a reason, and resumes when the load ends', async () => {
    const node = cluster.node(3)
    await write(node, keys, 'equal')
    const { id, state, reason } = await besideClients(node, () => startInOnePause(node))
    assert.equal(state, 'running')
    assert.match(reason ?? '', /paused: .*(foreground p99|event loop).* is above 1 ms/)
    const run = await ended(node, id)
    assert.equal(run.state, 'done', run.reason ?? '')
  })

  it('restores missed writes while the load goes on', async () => {
    const node = cluster.node(3)
    await node.end('SIGKILL')
    await write(cluster.node(1), keys, 'missed')
    await node.start()
    await cluster.settled()
    const run = await besideClients(node, async () =>
      ended(node, await startRepair(node, { mode: 'incremental' }))
    )
    assert.equal(run.state, 'done', run.reason ?? '')
    assert.ok(run.rowsReceived >= keys)
  })
})
