import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { AnnealClient, AnnealClientError } from '../../../client/index.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { ended, read, startRepair } from '../../support/repair-calls.ts'
import { ClusterProcess } from '../harness/cluster-process.ts'
import { program } from '../harness/program.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import { buildLastRelease, hasReleaseCommit, releaseCommit } from './last-release.ts'

/** Each bucket is named after its type. */
const buckets = ['siblings', 'lww', 'crdt', 'consistent'] as const
const roundsPerStep = 2

/** Writes to all buckets through one node, round after round, and remembers what the node has acknowledged. */
class Writer {
  readonly node: ServerProcess
  readonly client: AnnealClient
  readonly written: { bucket: string; key: string }[] = []
  readonly deleted: string[] = []
  /** The results of incrementing a counter that all writers share. */
  readonly tickets: bigint[] = []
  #round = 0

  constructor(node: ServerProcess) {
    this.node = node
    this.client = new AnnealClient({ nodes: [node.url], ringAware: false })
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        await this.#write(`${this.node.id}-${this.#round++}`)
      } catch (error) {
        if (!(error instanceof AnnealClientError && error.isTransient)) throw error
      }
      await sleep(200)
    }
  }

  /** Resolves when several more rounds have succeeded. */
  progressed(): Promise<void> {
    const enough = this.tickets.length + roundsPerStep
    return this.node.until('acknowledged writes', () => this.tickets.length >= enough)
  }

  async #write(key: string): Promise<void> {
    const { client } = this
    for (const bucket of buckets) {
      if (bucket === 'crdt')
        await client.patch(bucket, key, [{ op: 'set', path: '/key', value: key }])
      else await client.put(bucket, key, JSON.stringify({ key }))
      this.written.push({ bucket, key })
    }
    const { context } = await client.put('deleted', key, key)
    await client.delete('deleted', key, { context })
    this.deleted.push(key)
    this.tickets.push((await client.increment('consistent', 'tickets')).value)
  }

  async assertNothingLost(): Promise<void> {
    for (const { bucket, key } of this.written) {
      const result = await this.client.get(bucket, key)
      assert.ok(result.kind !== 'missing', `${bucket}/${key} is lost`)
      // A write that is repeated during a restart may leave equal siblings.
      for (const value of result.kind === 'siblings' ? result.siblings : [result]) {
        assert.deepEqual(JSON.parse(value.text()), { key })
      }
    }
    for (const key of this.deleted) {
      assert.equal((await this.client.get('deleted', key)).kind, 'missing', key)
    }
  }
}

async function upgrade(
  cluster: ClusterProcess,
  node: ServerProcess,
  writers: readonly Writer[]
): Promise<void> {
  const progressed = () =>
    Promise.all(
      writers.filter((writer) => writer.node.isRunning).map((writer) => writer.progressed())
    )
  await progressed()
  assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
  await progressed()
  node.program = program
  await node.start()
  await cluster.settled()
  await progressed()
}

const skip =
  !hasReleaseCommit() &&
  `UPGRADE NOT TESTED: this clone lacks commit ${releaseCommit}; run \`git fetch --unshallow\``
if (skip) console.error(skip)

test('a cluster of the last release is upgraded under load and loses nothing', {
  skip
}, async (t) => {
  const cluster = await ClusterProcess.start({
    program: await buildLastRelease(temporaryTarget(t)),
    // A busy machine must not pause repair.
    set: ['repair.latencyTargetMs=60000']
  })
  t.after(() => cluster.stop())
  const client = new AnnealClient({ nodes: cluster.urls })
  for (const type of buckets) await client.setBucket(type, { type })
  for (const node of cluster.nodes) {
    const typeOf = async (bucket: string) =>
      (await read<{ type: string }>(node, `/buckets/${bucket}`)).type
    for (const bucket of buckets)
      await node.until('learned the type', async () => (await typeOf(bucket)) === bucket)
  }

  const writers = cluster.nodes.map((node) => new Writer(node))
  for (const node of cluster.nodes) {
    const load = new AbortController()
    await Promise.all([
      ...writers.map((writer) => writer.run(load.signal)),
      upgrade(cluster, node, writers).finally(() => load.abort())
    ])
    // Repair must work between the two releases too.
    const repair = await ended(node, await startRepair(node), 120)
    assert.equal(repair.state, 'done', JSON.stringify(repair))
  }

  await Promise.all(writers.map((writer) => writer.assertNothingLost()))
  const tickets = writers.flatMap((writer) => writer.tickets)
  const { value: last } = await client.increment('consistent', 'tickets')
  assert.equal(new Set(tickets).size, tickets.length, 'the counter has repeated a number')
  assert.ok(
    tickets.every((ticket) => ticket < last),
    'the counter has gone back'
  )
  for (const node of cluster.nodes) assert.deepEqual(await read(node, '/admin/quarantine'), [])
  t.diagnostic(`${tickets.length} rounds of writes were acknowledged`)
})
