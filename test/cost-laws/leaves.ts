// A simulated cluster whose rows lie in a few Merkle leaves, and the counts of what a job reads, writes and sends in it.
// See docs/internals/costs.md.

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { hash64 } from '../../core/hash.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import { changeBucket } from '../../server/data/change-bucket.ts'
import type { Database } from '../../storage/rows/database.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { type BucketType, storedBucket } from '../../storage/rows/stored-bucket.ts'
import { SimCluster, type SimClusterOptions } from '../simulator/world/sim-cluster.ts'
import type { SimNode } from '../simulator/world/sim-node.ts'

const partitions = 8
/** Two leaves of each partition are in use. */
const usedLeafEvery = leavesPerPartition / 2
export const usedLeaves = (partitions * leavesPerPartition) / usedLeafEvery
const rowsPerLeaf = { thin: 2, full: 32 }

/** Returns keys of which each used leaf has `count`. Any `usedLeaves` keys in a row lie in different leaves. */
function keysInLeaves(bucket: string, type: BucketType, count: number): string[] {
  const stored = storedBucket(bucket, { number: 1, type })
  const found = new Array<number>(usedLeaves).fill(0)
  const keys = new Array<string>(usedLeaves * count)
  const hashed = Buffer.concat([Buffer.of(bucket.length), Buffer.from(bucket), Buffer.alloc(16)])
  for (let i = 0, missing = keys.length; missing > 0; i++) {
    // This repeats `ringPositionOf` without its allocations. It spares `keyOf` for all but one key in 256.
    const length = hashed.write(`k${i}`, bucket.length + 2, 'latin1')
    hashed[bucket.length + 1] = length
    const [first = 0, second = 0] = hash64(hashed.subarray(0, bucket.length + 2 + length))
    if (first % 16 !== 0 || second >= 16) continue
    const { ringPosition } = keyOf(stored, Buffer.from(`k${i}`))
    // Consistent keys fall into the leaves with even numbers, and most other keys into the next ones.
    const leaf = partitionOf(ringPosition, partitions * leavesPerPartition)
    const place = (type === 'consistent' ? leaf : leaf - 1) / usedLeafEvery
    const before = found[place] ?? count
    if (before === count) continue
    keys[before * usedLeaves + place] = `k${i}`
    found[place] = before + 1
    missing--
  }
  return keys
}

/** What all nodes together have done. A row is of any kind, and a lookup that finds nothing counts as one. */
export interface Cost {
  rowsRead: number
  bytesRead: number
  rowsWritten: number
  bytesSent: number
}

/** A cluster that counts its work. The scrub is off, because it reads all rows by design. */
export class CountedCluster extends SimCluster {
  #cost: Cost = { rowsRead: 0, bytesRead: 0, rowsWritten: 0, bytesSent: 0 }

  constructor({ settings = [], ...options }: Partial<SimClusterOptions> = {}) {
    const all = ['repair.scrubPeriodMs=0', ...settings]
    super({ seed: 1, nodes: 3, partitions, ...options, settings: all })
    this.network.onReceive = (_from, _to, message) => {
      this.#cost.bytesSent += message.length
    }
    for (const { disk } of this.nodes) {
      const open = disk.open.bind(disk)
      disk.open = async (timers) => this.#counted(await open(timers))
    }
  }

  /** Creates the bucket, and writes `count` keys to each used leaf. Returns the keys. */
  async load(bucket: string, type: BucketType, count: number, ttlSeconds = 0): Promise<string[]> {
    await this.settle(changeBucket(this.nodeAt(0), bucket, { type }))
    const keys = keysInLeaves(bucket, type, count)
    await this.put(bucket, keys, ttlSeconds)
    return keys
  }

  /** Writes 100 random bytes to each key, through the first node. */
  async put(bucket: string, keys: readonly string[], ttlSeconds = 0): Promise<void> {
    const { data } = this.nodeAt(0)
    const request = { contentType: 'text/plain', meta: [], ttlSeconds }
    const put = (key: string) =>
      data.put(bucket, key, { ...request, value: this.random.bytes(100) })
    for (let i = 0; i < keys.length; i += 256)
      await this.settle(Promise.all(keys.slice(i, i + 256).map(put)))
  }

  hostAt(index: number): SimNode {
    const host = this.nodes[index]
    assert.ok(host)
    return host
  }

  /** Whether all nodes run and have the same rows. */
  get areEqual(): boolean {
    const rootsOf = ({ node }: SimNode) =>
      Array.from({ length: partitions }, (_, partition) => node?.trees.root(partition)).join()
    return new Set(this.present.map(rootsOf)).size === 1
  }

  /** Advances the time until the condition holds. It is checked once a second, because it may go through all rows. */
  async until(what: string, condition: () => boolean): Promise<void> {
    for (let seconds = 0; !condition(); seconds++) {
      assert.ok(seconds < 600, `timed out waiting until ${what}`)
      await this.time.advance(1000)
    }
  }

  /** Returns what the nodes have done while the job ran. */
  async costOf(job: () => Promise<unknown>): Promise<Cost> {
    this.#cost = { rowsRead: 0, bytesRead: 0, rowsWritten: 0, bytesSent: 0 }
    await job()
    return { ...this.#cost }
  }

  #counted(database: Database): Database {
    const note = (value: Buffer | undefined) => {
      this.#cost.rowsRead++
      this.#cost.bytesRead += value?.length ?? 0
    }
    const slice: Database['slice'] = async (...range) => {
      const rows = await database.slice(...range)
      for (const [, value] of rows) note(value)
      return rows
    }
    return {
      ...database,
      slice,
      sliceReadable: slice,
      getMany: async (...keys) => {
        const values = await database.getMany(...keys)
        for (const value of values) note(value)
        return values
      },
      batch: (operations) => {
        this.#cost.rowsWritten += operations.length
        return database.batch(operations)
      }
    }
  }
}

/** Measures a job on thin and on full leaves. `measure` gets the number of rows for each used leaf. */
export async function onThinAndFullLeaves(
  t: TestContext,
  measure: (count: number) => Promise<Cost>
): Promise<{ thin: Cost; full: Cost }> {
  const costs = { thin: await measure(rowsPerLeaf.thin), full: await measure(rowsPerLeaf.full) }
  t.diagnostic(JSON.stringify(costs))
  return costs
}

/** The rows that each replica has more if its leaves are full. */
const addedRows = usedLeaves * (rowsPerLeaf.full - rowsPerLeaf.thin)

/**
 * Asserts that a job costs no more on full leaves, except for `perAddedRow`. The tolerance is far less than what one node
 * needs to read, write or send the added rows once.
 */
export function assertLaw(
  { thin, full }: { thin: Cost; full: Cost },
  perAddedRow: Partial<Cost> = {}
): void {
  const tolerance: Cost = { rowsRead: 0.1, bytesRead: 20, rowsWritten: 0.1, bytesSent: 4 }
  for (const count of ['rowsRead', 'bytesRead', 'rowsWritten', 'bytesSent'] as const) {
    const allowed = 1.1 * thin[count] + addedRows * (tolerance[count] + (perAddedRow[count] ?? 0))
    assert.ok(
      full[count] <= allowed,
      `${count} is ${thin[count]} on thin leaves and ${full[count]} on full ones; the law allows ${Math.floor(allowed)}`
    )
  }
}
