import assert from 'node:assert/strict'
import { consecutive, sumOf } from '../../../core/lists.ts'
import type { SessionCounters } from '../../../repair/anti-entropy/session-outcome.ts'
import { allPartitions } from '../../../ring/ring.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { versionsInUse } from '../checks/disk-inspection.ts'
import { keyLogFaults, keyLogPagesOf, strikeKeyLog } from '../faults/key-log-faults.ts'
import { SeededRandom } from '../world/seeded-random.ts'
import type { Script, Stage } from './stage.ts'

const bucket = 'crowded'
const leafCount = 16
const keysPerLeaf = 6
/** Only sessions move rows. */
const settings = ['hints.enabled=false', 'readRepair.mode=off']

/** The keys of a few leaves, as many in each. The names are long, so that a few of them fill a page of the log. */
async function crowdLeaves(s: Stage): Promise<ObjectKey[][]> {
  const { trees } = s.node('A')
  const keys = Array.from(consecutive(0, 20_000), (i) =>
    keyOf(Buffer.from(bucket), Buffer.from(`${i}`.padEnd(900, '.')))
  )
  const inPartition = keys.filter((key) => trees.leafOf(key).partition === s.k.partition)
  const leaves = [...Map.groupBy(inPartition, (key) => trees.leafOf(key).leaf).values()]
    .filter(({ length }) => length >= keysPerLeaf)
    .map((leaf) => leaf.slice(0, keysPerLeaf))
    .slice(0, leafCount)
  assert.equal(leaves.length, leafCount)
  await write(s, 'ABC', leaves.flat())
  for (const name of 'ABC') await repairOn(s, name)
  return leaves
}

/** Writes the keys through the first of these nodes. The other nodes miss them. */
async function write(s: Stage, names: string, keys: readonly ObjectKey[]): Promise<void> {
  s.only(names)
  const value = Buffer.from(`written at ${s.cluster.sim.time.nowMs}`)
  const request = { contentType: 'text/plain', meta: [], value, w: names.length, sloppy: false }
  const { data } = s.node(names.charAt(0))
  await s.cluster.sim.settle(
    Promise.all(keys.map(({ key }) => data.put(bucket, `${key}`, request)))
  )
  // A younger difference would be compared twice.
  await s.wait(3000)
}

/** Runs a repair that an operator has requested, and resolves with its counters. */
async function repairOn(s: Stage, name: string): Promise<SessionCounters> {
  s.connect('ABC')
  const { runs } = s.node(name).repair.service
  const { id } = runs.start({ mode: 'incremental', dryRun: false, partitions: null })
  await s.cluster.until('the repair ends', () => runs.status(id).state !== 'running')
  const { state, reason, counters } = runs.status(id)
  assert.equal(state, 'done', `${reason}`)
  return counters
}

function assertEqualReplicas(s: Stage, keys: readonly ObjectKey[]): void {
  const dotsOn = (name: string) =>
    keys.map(({ id }) => versionsInUse(s.host(name).disk, id).map(({ dot }) => dot.counter))
  for (const name of 'BC') assert.deepEqual(dotsOn(name), dotsOn('A'), `${name} has the rows of A`)
}

function column(leaves: readonly ObjectKey[][], index: number): ObjectKey[] {
  return leaves.flatMap((leaf) => leaf[index] ?? [])
}

function logBytes(s: Stage): number {
  return sumOf([...'ABC'], (name) => s.node(name).keyLog.bytes)
}

/** Schedules for the key log (docs/internals/repair.md#the-key-log). */
export const keyLogScripts = {
  'a repair reads only the rows that a replica has missed': {
    settings,
    async play(s) {
      const leaves = await crowdLeaves(s)
      await write(s, 'AB', column(leaves, 0))
      for (const name of 'AB') {
        await s.cluster.sim.settle(s.host(name).stop())
        await s.cluster.startNodes(s.id(name))
      }
      const { rowsReceived, rowsRead, rowsReadByPeer, leavesExplained } = await repairOn(s, 'C')
      assert.deepEqual(
        [rowsReceived, rowsRead, rowsReadByPeer, leavesExplained],
        [leafCount, leafCount, leafCount, leafCount]
      )
      assertEqualReplicas(s, leaves.flat())
    }
  },

  'the key log keeps what an absent replica needs, and empties after its proof': {
    settings,
    async play(s) {
      const leaves = await crowdLeaves(s)
      await s.wait(11_000)
      assert.equal(logBytes(s), 0)
      await write(s, 'AB', column(leaves, 0))
      await s.repair('AB')
      assert.ok(keyLogPagesOf(s.host('A')).length > 0, 'A keeps its log for C')

      // The two that were present do not look up again what they have proven.
      await write(s, 'A', column(leaves, 1))
      const readByB = () =>
        s.node('B').repair.service.totals.byPeer.get(s.id('A'))?.counters.rowsRead
      const before = readByB() ?? 0
      await s.repair('AB')
      assert.equal(readByB(), before + leafCount)

      // C logs the rows that it receives, and only the next proofs cover those entries.
      for (const name of 'CCA') await repairOn(s, name)
      await s.wait(11_000)
      assert.equal(logBytes(s), 0)
      for (const name of 'ABC') assert.deepEqual(keyLogPagesOf(s.host(name)), [])
    }
  },

  'a key log that is lost, truncated or damaged costs only time': {
    settings,
    async play(s) {
      const leaves = await crowdLeaves(s)
      const random = new SeededRandom('key logs')
      for (const fault of keyLogFaults) {
        await write(s, 'AB', column(leaves, 0))
        for (const name of 'AB') strikeKeyLog(s.host(name), fault, random)
        await write(s, 'AB', column(leaves, 1))
        const { rowsReceived, rowsSent } = await repairOn(s, 'C')
        assertEqualReplicas(s, leaves.flat())
        assert.deepEqual([rowsReceived, rowsSent], [2 * leafCount, 0], `the logs are ${fault}`)
        await repairOn(s, 'A')
      }
    }
  },

  'a key log stays within its limit during a long outage': {
    settings: [...settings, 'repair.maxKeyLogBytes=16KiB'],
    async play(s) {
      const leaves = await crowdLeaves(s)
      for (let index = 0; index < keysPerLeaf; index++) {
        await write(s, 'AB', column(leaves, index))
        await s.wait(11_000)
        assert.ok(s.node('A').keyLog.bytes <= 16 * 1024)
        assert.ok(keyLogPagesOf(s.host('A')).length <= 5)
      }
      assert.equal((await repairOn(s, 'C')).rowsReceived, leafCount * keysPerLeaf)
      assertEqualReplicas(s, leaves.flat())
    }
  },

  'a row that no key log names is repaired beside one that a log names': {
    settings,
    async play(s) {
      const leaves = await crowdLeaves(s)
      await write(s, 'AB', column(leaves, 0))
      for (const { id } of column(leaves, 1)) s.host('C').disk.corrupt(id, 'forget')
      await s.cluster.sim.settle(s.node('C').keeper.verify(s.k.partition))
      await repairOn(s, 'C')
      assertEqualReplicas(s, leaves.flat())
    }
  },

  'a logged row that has silently reverted is found by its remainder': {
    settings,
    async play(s) {
      const leaves = await crowdLeaves(s)
      await write(s, 'AB', column(leaves, 0))
      // A now has the same rows as C, and only its tree knows better.
      for (const { id } of column(leaves, 0)) s.host('A').disk.corrupt(id, 'old')
      await repairOn(s, 'A')
      assertEqualReplicas(s, leaves.flat())
    }
  },

  'a catch-up for votes reads only the rows that the replica has missed': {
    settings,
    async play(s) {
      await s.run('A', 'put')
      await s.repair('ABC')
      await s.cluster.kill(s.id('C'))
      await s.catchUp('AB')
      await s.run('A', 'append')
      await s.restart('C')
      await s.catchUp('ABC')
      assert.ok(s.votes('C'), 'C votes')
      const totals = [...s.node('C').repair.service.totals.byPeer.values()]
      assert.ok(sumOf(totals, ({ counters }) => counters.leavesExplained) > 0)
      assert.ok(
        totals.every(({ counters }) => counters.leavesExplained === counters.leavesCompared)
      )
    }
  },

  'the rows of a fill are not logged': {
    settings,
    async play(s) {
      const leaves = await crowdLeaves(s)
      await s.restart('C', new Map())
      await s.repair('AC')
      const { trees, keyLog } = s.node('C')
      const rows = sumOf(allPartitions(trees), (partition) => trees.keysIn(partition))
      assert.deepEqual([rows, keyLog.bytes], [leaves.flat().length, 0])
    }
  }
} satisfies Record<string, Script>
