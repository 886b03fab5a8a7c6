import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DiskWatch } from '../../../server/process/disk-watch.ts'
import { createLog } from '../../../server/process/log.ts'
import { systemTimers } from '../../../server/process/system-ports.ts'

const mebi = 1024 * 1024

test('by default, a disk of any size refuses values while LevelDB still has room to compact', async () => {
  for (const totalMib of [300, 1000, 100_000]) {
    const disk = new DiskWatch({
      read: async () => ({ freeBytes: 128 * mebi, totalBytes: totalMib * mebi }),
      timers: systemTimers,
      log: createLog({ level: 'silent', pretty: false, node: 'n1' }),
      minFreeBytes: null,
      workingBytes: 12 * mebi,
      nodeId: 'n1',
      pendingBytes: () => 0
    })
    await disk.start()
    assert.equal(disk.refusal('value')?.code, 'disk_full', `${totalMib} MiB`)
    assert.equal(disk.refusal('delete'), null)
    disk.close()
  }
})
