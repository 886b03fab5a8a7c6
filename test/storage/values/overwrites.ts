import assert from 'node:assert/strict'
import { createCipheriv, hash, randomInt } from 'node:crypto'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { AnnealClient } from '../../../client/index.ts'
import type { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { call, describe, get, put } from '../../support/kv-client.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'

/** The write buffer also sizes the value files, so a few seconds of load seal and move many. */
export const smallFiles = ['storage.writeBufferBytes=1MiB', 'http.drainMs=200']

/** Makes the value of one write of a key. It has 5 to 100 KB, and every third one compresses. */
function valueFor(key: number, write: number): Buffer {
  const seed = hash('sha256', `${key}/${write}`, 'buffer')
  const size = 5000 + (seed.readUInt32LE() % 95_000)
  const value =
    write % 3 === 0
      ? Buffer.alloc(size, seed.toString('hex'))
      : createCipheriv('aes-256-ctr', seed, Buffer.alloc(16)).update(Buffer.alloc(size))
  value.writeUInt32BE(write)
  return value
}

/** Overwrites large values at random, and knows which write of each key was acknowledged last. */
export class Overwrites {
  acknowledged = 0
  readonly #cluster: ClusterProcess
  readonly #keys: { sent: number; acknowledged: number; isBusy: boolean }[]

  private constructor(cluster: ClusterProcess, keys: number) {
    this.#cluster = cluster
    this.#keys = Array.from({ length: keys }, () => ({ sent: 0, acknowledged: 0, isBusy: false }))
  }

  /** Writes each key once. In a consistent bucket, no clock decides which write is the last. */
  static async fill(cluster: ClusterProcess, keys: number): Promise<Overwrites> {
    await new AnnealClient({ nodes: cluster.urls }).setBucket('large', { type: 'consistent' })
    const load = new Overwrites(cluster, keys)
    for (const key of load.#keys.keys()) while (!(await load.#put(key)));
    return load
  }

  /** Runs `work` under the load of four clients. */
  async during<T>(work: () => Promise<T>): Promise<T> {
    let isRunning = true
    const clients = Array.from({ length: 4 }, async () => {
      while (isRunning) await this.#put(randomInt(this.#keys.length))
    })
    try {
      return await work()
    } finally {
      isRunning = false
      await Promise.all(clients)
    }
  }

  /** Returns a check that a node has, for each key, the write that is acknowledged now, or a later one. */
  expectation(): (node: ServerProcess) => Promise<void> {
    const floors = this.#keys.map(({ acknowledged }) => acknowledged)
    return async (node) => {
      for (const [key, floor] of floors.entries()) {
        const answer = await get(node.url, `/kv/large/${key}`)
        assert.equal(answer.status, 200, `key ${key}: ${describe(answer)}`)
        const write = answer.body.readUInt32BE()
        assert.ok(write >= floor, `key ${key} has write ${write}, and ${floor} was acknowledged`)
        assert.ok(answer.body.equals(valueFor(key, write)), `key ${key} has other bytes`)
      }
    }
  }

  async #put(key: number): Promise<boolean> {
    const state = this.#keys[key]
    if (state === undefined || state.isBusy) return false
    state.isBusy = true
    const write = ++state.sent
    const { url } = this.#cluster.node(1 + randomInt(this.#cluster.nodes.length))
    const answer = await put(url, `/kv/large/${key}`, valueFor(key, write))
    const isAcknowledged = answer.status === 204
    if (isAcknowledged) {
      state.acknowledged = write
      this.acknowledged++
    } else await sleep(50)
    state.isBusy = false
    return isAcknowledged
  }
}

export async function metricOf(node: ServerProcess, name: string): Promise<number> {
  const { samples } = parseMetrics(String((await get(node.url, '/metrics')).body))
  return [...samples].find(([sample]) => sample.split('{')[0] === name)?.[1] ?? assert.fail(name)
}

/** The paths of a node's value files, oldest first. */
export function valueFilesOf({ settings }: ServerProcess): string[] {
  const folder = join(settings.data, 'db', 'values')
  return existsSync(folder) ? readdirSync(folder).map((name) => join(folder, name)) : []
}

/** Waits until the scrub has read all values of a node, and checks that it has found neither damage nor a loss. */
export async function assertWhole(node: ServerProcess): Promise<void> {
  const hasScrubbed = async () => (await metricOf(node, 'anneal_scrub_rounds_total')) > 0
  await node.until('has scrubbed all rows', hasScrubbed)
  assert.equal(await metricOf(node, 'anneal_storage_damaged_rows_total'), 0, node.lastLines())
  assert.equal(await metricOf(node, 'anneal_storage_salvaged_timestamp_seconds'), 0)
}

export async function deleteKey(node: ServerProcess, key: number): Promise<void> {
  assert.equal((await call(node.url, `/kv/large/${key}`, { method: 'DELETE' })).status, 204)
}
