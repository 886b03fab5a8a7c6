import { join } from 'node:path'
import { Level } from 'level'
import { keyOf } from '../../storage/rows/object-key.ts'
import { QuarantineStore } from '../../storage/rows/quarantine-store.ts'
import type { ServerProcess } from '../processes/harness/server-process.ts'
import { memoryDatabase, openStore, put, rowsUnder, writeOf } from '../storage/open-store.ts'

/** Stops the nodes, and puts the same version of each key into their quarantines. Its value is "old". */
export async function fillQuarantine(
  nodes: readonly ServerProcess[],
  bucket: string,
  keys: readonly string[]
): Promise<void> {
  const database = await memoryDatabase()
  const { store, settle } = await openStore(database)
  const entries = keys.map((name) => {
    const key = keyOf(Buffer.from(bucket), Buffer.from(name))
    const { version } = put(store, key, writeOf('old')).result
    return { key, version, reason: 'deleted', from: 'n2', sinceMs: Date.now() }
  })
  void store.changeSystemRows(new QuarantineStore(store, 1e6).add(entries))
  await settle()
  const rows = await rowsUnder(database, 'q')
  await store.close()
  const buffers = { keyEncoding: 'buffer', valueEncoding: 'buffer' }
  for (const node of nodes) {
    await node.end('SIGTERM')
    const level = new Level<Buffer, Buffer>(join(node.settings.data, 'db'), buffers)
    for (const [key, row] of rows) await level.put(key, row)
    await level.close()
  }
}
