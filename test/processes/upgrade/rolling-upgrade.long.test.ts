import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { AnnealClient, AnnealClientError } from '../../../client/index.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { ended, read, startRepair } from '../../support/repair-calls.ts'
import { ClusterProcess } from '../harness/cluster-process.ts'
import { program } from '../harness/program.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import { nodeIn, runBackup, writeContent } from './fixture.ts'
import { buildRelease, earlierReleases, hasCommit, releaseCommit } from './last-release.ts'
import { buildNextRelease } from './next-release.ts'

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
  writers: readonly Writer[],
  newProgram: string
): Promise<void> {
  const progressed = () =>
    Promise.all(
      writers.filter((writer) => writer.node.isRunning).map((writer) => writer.progressed())
    )
  await progressed()
  assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
  await progressed()
  node.program = newProgram
  await node.start()
  await cluster.settled()
  await progressed()
}

/** Starts a cluster that has a bucket of each type. */
async function startWithBuckets(t: TestContext, oldProgram: string): Promise<ClusterProcess> {
  const cluster = await ClusterProcess.start({
    program: oldProgram,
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
  return cluster
}

/** Lets the writers run until `work` has ended. */
async function underLoad(writers: readonly Writer[], work: Promise<unknown>): Promise<void> {
  const load = new AbortController()
  const writing = writers.map((writer) => writer.run(load.signal))
  await Promise.all([...writing, work.finally(() => load.abort())])
}

async function assertRepairs(node: ServerProcess): Promise<void> {
  const repair = await ended(node, await startRepair(node), 120)
  assert.equal(repair.state, 'done', JSON.stringify(repair))
}

async function assertNothingLost(cluster: ClusterProcess, writers: readonly Writer[]) {
  await Promise.all(writers.map((writer) => writer.assertNothingLost()))
  const tickets = writers.flatMap((writer) => writer.tickets)
  const client = new AnnealClient({ nodes: cluster.urls })
  const { value: last } = await client.increment('consistent', 'tickets')
  assert.equal(new Set(tickets).size, tickets.length, 'the counter has repeated a number')
  assert.ok(
    tickets.every((ticket) => ticket < last),
    'the counter has gone back'
  )
  for (const node of cluster.nodes) assert.deepEqual(await read(node, '/admin/quarantine'), [])
}

async function assertUpgradesUnderLoad(t: TestContext, oldProgram: string, newProgram: string) {
  const cluster = await startWithBuckets(t, oldProgram)
  const writers = cluster.nodes.map((node) => new Writer(node))
  for (const node of cluster.nodes) {
    await underLoad(writers, upgrade(cluster, node, writers, newProgram))
    // Repair must work between the two releases too.
    await assertRepairs(node)
  }
  await assertNothingLost(cluster, writers)
}

test('a cluster is upgraded to the next release under load, and loses nothing', async (t) => {
  await assertUpgradesUnderLoad(t, program, await buildNextRelease(temporaryTarget(t)))
})

const skip =
  ![releaseCommit, ...earlierReleases.map(({ commit }) => commit)].every(hasCommit) &&
  'UPGRADE NOT TESTED: this clone lacks the commits of the releases; run `git fetch --unshallow`'
if (skip) console.error(skip)

test('a cluster of the last release is upgraded under load, and loses nothing', {
  skip
}, async (t) => {
  await assertUpgradesUnderLoad(t, await buildRelease(releaseCommit, temporaryTarget(t)), program)
})

for (const { name, commit, reason } of earlierReleases) {
  test(`a cluster of ${name} is stopped and upgraded, and loses nothing`, { skip }, async (t) => {
    const cluster = await startWithBuckets(t, await buildRelease(commit, temporaryTarget(t)))
    const writers = cluster.nodes.map((node) => new Writer(node))
    const writeSomeRounds = () =>
      underLoad(writers, Promise.all(writers.map((writer) => writer.progressed())))
    await writeSomeRounds()
    for (const node of cluster.nodes) {
      assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
      node.program = program
    }
    await Promise.all(cluster.nodes.map((node) => node.start()))
    await cluster.settled()
    await writeSomeRounds()
    for (const node of cluster.nodes) await assertRepairs(node)
    await assertNothingLost(cluster, writers)
  })

  test(`a node that is upgraded alone says why it refuses the nodes of ${name}, which serve without it`, {
    skip
  }, async (t) => {
    const cluster = await startWithBuckets(t, await buildRelease(commit, temporaryTarget(t)))
    const [old, upgraded] = [cluster.node(1), cluster.node(3)]
    const put = (node: ServerProcess, key: string) =>
      new AnnealClient({ nodes: [node.url], ringAware: false }).put('consistent', key, key)
    assert.equal(await upgraded.end('SIGTERM'), 0, upgraded.lastLines())
    upgraded.program = program
    upgraded.spawn()
    assert.match(JSON.stringify(await upgraded.logged(/peer refused/)), reason)
    await put(old, 'majority')
    await assert.rejects(put(upgraded, 'minority'), { isTransient: true })
  })

  test(`${name} refuses a directory and a backup of this release`, { skip }, async (t) => {
    const oldProgram = await buildRelease(commit, temporaryTarget(t))
    const [node, empty] = [await nodeIn(temporaryTarget(t)), await nodeIn(temporaryTarget(t))]
    const target = temporaryTarget(t)
    try {
      await node.start()
      await writeContent(node)
      await runBackup(node, 'create', target)
      assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
      node.program = oldProgram
      await assert.rejects(node.start(), /has format \d+, and this release reads only format 8/)
      empty.program = oldProgram
      await empty.start()
      await assert.rejects(runBackup(empty, 'restore', target), /a release with another format/)
    } finally {
      await Promise.all([node.end('SIGKILL'), empty.end('SIGKILL')])
    }
  })
}
