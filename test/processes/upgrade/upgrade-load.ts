/** The requests under which the tests upgrade a cluster, and the checks of what they have written. */

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { AnnealClient } from '../../../client/index.ts'
import { ended, read, startRepair } from '../../support/repair-calls.ts'
import type { ClusterProcess } from '../harness/cluster-process.ts'
import type { ServerProcess } from '../harness/server-process.ts'

/** Each bucket is named after its type. */
const buckets = ['siblings', 'lww', 'crdt', 'consistent'] as const
const roundsPerStep = 2
const pauseMs = 100

export interface Workload {
  /** Makes some calls, and rejects if one of them fails. */
  round(): Promise<void>
}

/**
 * Repeats the rounds of all workloads until `work` has ended, and then rejects if a call has failed. `progressed` resolves when each
 * workload has made several more rounds.
 */
export async function underLoad(
  workloads: readonly Workload[],
  work: (progressed: () => Promise<void>) => Promise<void>
): Promise<void> {
  const rounds = workloads.map(() => 0)
  const failures: unknown[] = []
  let isOver = false
  const running = workloads.map(async (workload, index) => {
    for (let round = 1; !isOver; round++) {
      await workload.round().catch((error: unknown) => failures.push(error))
      rounds[index] = round
      await sleep(pauseMs)
    }
  })
  const progressed = async () => {
    const goals = rounds.map((done) => done + roundsPerStep)
    while (goals.some((goal, index) => (rounds[index] ?? 0) < goal)) await sleep(pauseMs)
    assert.deepEqual(failures, [])
  }
  try {
    await work(progressed)
  } finally {
    isOver = true
    await Promise.all(running)
  }
  assert.deepEqual(failures, [])
}

/** Writes to a bucket of each type, and remembers what the cluster has acknowledged. */
export class Writer implements Workload {
  /** The results of incrementing a counter that all writers share. */
  readonly tickets: bigint[] = []
  readonly #name: string
  readonly #client: AnnealClient
  readonly #keys: string[] = []

  constructor(name: string, client: AnnealClient) {
    this.#name = name
    this.#client = client
  }

  async round(): Promise<void> {
    const client = this.#client
    const key = `${this.#name}-${this.#keys.length}`
    for (const bucket of buckets) {
      if (bucket === 'crdt')
        await client.patch(bucket, key, [{ op: 'set', path: '/key', value: key }])
      else await client.put(bucket, key, JSON.stringify({ key }))
    }
    const { context } = await client.put('deleted', key, key)
    await client.delete('deleted', key, { context })
    this.tickets.push((await client.increment('consistent', 'tickets')).value)
    this.#keys.push(key)
    await this.#assertWritten(key)
  }

  async assertNothingLost(): Promise<void> {
    for (const key of this.#keys) await this.#assertWritten(key)
  }

  async #assertWritten(key: string): Promise<void> {
    const assertIn = async (bucket: string) => {
      const result = await this.#client.get(bucket, key)
      assert.ok(result.kind !== 'missing', `${bucket}/${key} is lost`)
      // A write that is repeated during a restart may leave equal siblings.
      for (const value of result.kind === 'siblings' ? result.siblings : [result]) {
        assert.deepEqual(JSON.parse(value.text()), { key })
      }
    }
    await Promise.all(buckets.map(assertIn))
    assert.equal((await this.#client.get('deleted', key)).kind, 'missing', key)
  }
}

/** The URLs of all nodes, with that of `first` in front. */
export function urlsFrom(cluster: ClusterProcess, first: ServerProcess): string[] {
  return [first, ...cluster.others(first)].map(({ url }) => url)
}

export async function createBuckets(cluster: ClusterProcess): Promise<void> {
  const client = new AnnealClient({ nodes: cluster.urls })
  for (const type of buckets) await client.setBucket(type, { type })
  for (const node of cluster.nodes) {
    const typeOf = async (bucket: string) =>
      (await read<{ type: string }>(node, `/buckets/${bucket}`)).type
    for (const bucket of buckets)
      await node.until('learned the type', async () => (await typeOf(bucket)) === bucket)
  }
}

export async function assertRepairs(node: ServerProcess): Promise<void> {
  const repair = await ended(node, await startRepair(node), 120)
  assert.equal(repair.state, 'done', JSON.stringify(repair))
}

export async function assertNothingLost(cluster: ClusterProcess, writers: readonly Writer[]) {
  await Promise.all(writers.map((writer) => writer.assertNothingLost()))
  const tickets = writers.flatMap((writer) => writer.tickets)
  const client = new AnnealClient({ nodes: cluster.urls })
  const { value: last } = await client.increment('consistent', 'tickets')
  assert.deepEqual(
    [...tickets, last].map(Number).sort((a, b) => a - b),
    Array.from({ length: tickets.length + 1 }, (_, index) => index + 1),
    'the counter has repeated or skipped a number'
  )
  for (const node of cluster.nodes) assert.deepEqual(await read(node, '/admin/quarantine'), [])
}
