/** The faults that raise the metrics of repair which stay at 0 in an ordinary outage. */
import assert from 'node:assert/strict'
import type { OperatedCluster } from '../../membership/operated-cluster.ts'

interface MetricFault {
  /** The beginnings of the series that rise, without `anneal_`. */
  readonly raises: readonly string[]
  readonly settings?: readonly string[]
  /** Causes the fault in three settled nodes that hold `key-0`. */
  readonly cause: (cluster: OperatedCluster) => Promise<void>
}

const onlyReads = ['hints.enabled=false', 'repair.enabled=false']
const onlySessions = ['hints.enabled=false', 'readRepair.mode=off']
const request = { value: Buffer.from('again'), contentType: 'text/plain', meta: [] }

async function missWrites(cluster: OperatedCluster, count: number): Promise<void> {
  await cluster.kill('n3')
  for (let i = 0; i < count; i++) await cluster.put('n1')
}

/** n3 comes back with a disk that reports no free space, although its writes would succeed. */
async function returnFull(cluster: OperatedCluster): Promise<void> {
  await missWrites(cluster, 1)
  Object.defineProperty(cluster.host('n3').disk, 'isFull', { value: true })
  await cluster.startNodes('n3')
  await cluster.sim.time.advance(10_000)
}

const readAll = (cluster: OperatedCluster) =>
  cluster.node('n1').data.get('b', 'key-1', { r: 'all' })

/** n3 comes back with a copy of its disk from before a delete whose tombstone is gone. */
async function returnWithOldDisk(cluster: OperatedCluster, meanwhileDown: string[] = []) {
  const { sim } = cluster
  const third = cluster.host('n3')
  await sim.settle(third.stop())
  const oldDisk = third.disk.copy()
  await cluster.startNodes('n3')
  await sim.settle(cluster.node('n1').data.delete('b', 'key-0', { w: 'all' }))
  await cluster.until('the tombstone is gone', () =>
    ['n1', 'n2', 'n3'].every((id) => cluster.rowsOn(id) === 0)
  )
  await cluster.kill('n3', ...meanwhileDown)
  third.replaceDisk(oldDisk)
  void third.start()
}

export const metricFaults: Record<string, MetricFault> = {
  'hints over their size limit': {
    raises: ['hints_overflowed_total', 'repair_priority_partitions'],
    settings: ['hints.maxBytesPerTarget=1KiB'],
    cause: (cluster) => missWrites(cluster, 30)
  },
  'hints over their age limit': {
    raises: ['hints_expired_total'],
    settings: ['hints.maxAgeMs=10000'],
    cause: (cluster) => missWrites(cluster, 1)
  },
  'old hints without a majority to take them': {
    raises: ['hints_overdue'],
    settings: ['hints.maxAgeMs=10000'],
    async cause(cluster) {
      await missWrites(cluster, 1)
      await cluster.kill('n2')
    }
  },
  'a damaged hint': {
    raises: ['hints_damaged_total'],
    async cause(cluster) {
      await missWrites(cluster, 1)
      const first = cluster.host('n1')
      await cluster.sim.settle(first.stop())
      const [hint = ''] = first.disk.rowsOf('h')
      assert.ok(first.disk.corrupt(hint, 'flip'))
      await cluster.startNodes('n1')
    }
  },
  'a target that dies during the delivery of its hints': {
    raises: ['hints_delivery_failures_total'],
    async cause(cluster) {
      await missWrites(cluster, 30)
      void cluster.host('n3').start()
      const { delivery } = cluster.node('n1').handoff
      await cluster.until('a hint is on its way', () => delivery.bytesInFlightTo('n3') > 0)
      await cluster.kill('n3')
    }
  },
  'a read of a key that a full replica lacks': {
    raises: ['read_repairs_total{outcome="failed"}'],
    settings: onlyReads,
    async cause(cluster) {
      await returnFull(cluster)
      await cluster.sim.settle(readAll(cluster))
    }
  },
  'concurrent reads of a key that a replica lacks': {
    raises: ['read_repairs_total{outcome="skipped"}'],
    settings: onlyReads,
    async cause(cluster) {
      await missWrites(cluster, 1)
      await cluster.startNodes('n3')
      await cluster.sim.time.advance(10_000)
      await cluster.sim.settle(Promise.all(Array.from({ length: 8 }, () => readAll(cluster))))
    }
  },
  'a session with a full replica': {
    raises: ['repair_rows_refused_total'],
    settings: onlySessions,
    cause: returnFull
  },
  'an old disk': {
    raises: [
      'watermark_partitions_behind',
      'ingest_peer_checks_total',
      'resurrection_alarms_total',
      'quarantined_versions',
      'quarantined_bytes'
    ],
    cause: (cluster) => returnWithOldDisk(cluster)
  },
  'an old disk while another replica is down': {
    raises: ['ingest_refused_total'],
    cause: (cluster) => returnWithOldDisk(cluster, ['n2'])
  },
  'a row that a disk has silently lost': {
    raises: ['ingest_recovered_total'],
    settings: ['storage.rowCacheBytes=0'],
    async cause(cluster) {
      assert.ok(cluster.host('n3').disk.tamper('forget'))
      await cluster.sim.settle(cluster.node('n1').data.put('b', 'key-0', request))
    }
  },
  'a new member that no session has reached': {
    raises: ['repair_partitions{state="never"}', 'watermark_partitions_unproven'],
    async cause(cluster) {
      await cluster.startNodes('n4')
      await cluster.commit({ join: ['n4'] })
    }
  },
  'an empty disk, until the reports of the others have arrived': {
    raises: ['watermark_members_unreported'],
    async cause(cluster) {
      const third = cluster.host('n3')
      await cluster.kill('n3')
      third.replaceDisk(new Map())
      void third.start()
      await cluster.until(
        'n3 knows the members',
        () => third.node?.cluster.ring.memberIds.length === 3
      )
    }
  }
}
