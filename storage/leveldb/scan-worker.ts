/** The program of the thread that `ScanThread` starts. */
import { on } from 'node:events'
import { readlinkSync } from 'node:fs'
import { constants, setPriority } from 'node:os'
import { basename } from 'node:path'
import { parentPort, workerData } from 'node:worker_threads'
import { assert } from '../../core/assert.ts'
import { createHasher, digestBytes, type Hasher } from '../../core/hash.ts'
import { scanLeaves } from '../merkle/leaf-scan.ts'
import type { LeafScan } from '../rows/database.ts'
import { checkTable } from './files/check-table.ts'
import { readsThrough } from './scan-reads.ts'
import type { ScanTask } from './scan-thread.ts'

assert(parentPort !== null, 'the program runs in a worker thread')
const database = readsThrough(workerData)
/** The key of the trees does not change while a database is open. */
let entryDigest: Hasher | null = null

try {
  setPriority(Number(basename(readlinkSync('/proc/thread-self'))), constants.priority.PRIORITY_LOW)
} catch {
  // Only Linux gives a thread a priority of its own.
}

// One task runs at a time, because its reads use the pool that the reads and commits of clients need.
for await (const [task] of on(parentPort, 'message'))
  parentPort.postMessage(await run(task).catch(() => null))

async function run(task: ScanTask): Promise<LeafScan | true | null> {
  if (task.kind === 'table') return checkTable(task.path, task.size).then(() => true)
  entryDigest ??= await createHasher(digestBytes, task.treeKey)
  return scanLeaves(database, entryDigest, task.request)
}
