import { once } from 'node:events'
import { createReadStream, createWriteStream, readFileSync } from 'node:fs'
import { mkdir, readdir } from 'node:fs/promises'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { loadConfig } from '../../../server/config/load-config.ts'
import { memoryBudget } from '../../../server/config/memory-budget.ts'
import { type LevelDb, openFiles } from '../../../storage/leveldb/level.ts'
import { levelOptionsWithin } from '../../../storage/leveldb/level-options.ts'
import type { FillBench } from './bench-nodes.ts'
import { watchUsage, writtenBytesOf } from './process-usage.ts'
import type { FillRun } from './report.ts'

const pageRows = 4096
const pageBytes = 1024 * 1024

/** Copies every row of the source's LevelDB into a new one, in this process and with the options of a node. */
export async function measurePlainCopy(bench: FillBench): Promise<FillRun> {
  const { keys: rows, valueBytes, signal } = bench
  const readFile = (path: string) => readFileSync(path, 'utf8')
  const { storage } = loadConfig({ flags: {}, env: process.env, readFile })
  const plenty = { workingBytes: Number.POSITIVE_INFINITY, openFiles: 1000 }
  const options = levelOptionsWithin({ ...memoryBudget(storage), ...plenty })
  const from = await openFiles(join(bench.sourceData, 'db'), options)
  const to = await openFiles(bench.receiverData, options)
  try {
    const writtenBefore = await writtenBytesOf(process.pid)
    const stopWatching = await watchUsage(process.pid)
    const startMs = performance.now()
    await copyRows(from, to, signal)
    const seconds = (performance.now() - startMs) / 1000
    const receiver = await stopWatching()
    const writtenBytes = (await writtenBytesOf(process.pid)) - writtenBefore
    return { scenario: 'copy', seconds, rows, bytes: rows * valueBytes, receiver, writtenBytes }
  } finally {
    await Promise.all([from.close(), to.close()])
  }
}

/** Reads a page, builds the batch of the page before, and writes the one before that, all at the same time. */
async function copyRows(from: LevelDb, to: LevelDb, signal: AbortSignal): Promise<void> {
  const iterator = from.iterator({ highWaterMarkBytes: pageBytes })
  let writing = Promise.resolve()
  let rows = await iterator.nextv(pageRows)
  while (rows.length > 0) {
    signal.throwIfAborted()
    const reading = iterator.nextv(pageRows)
    const batch = to.batch()
    for (const [key, value] of rows) batch.put(key, value)
    await writing
    writing = batch.write()
    rows = await reading
  }
  await writing
  await iterator.close()
}

/** Sends the files of a folder over loopback, one after the other, and syncs each. */
export async function copyFiles(from: string, to: string, signal: AbortSignal): Promise<void> {
  const chunks = { highWaterMark: pageBytes }
  const server = createServer(chunks).listen(0, '127.0.0.1')
  try {
    await Promise.all([once(server, 'listening'), mkdir(to)])
    for (const name of await readdir(from)) {
      const sender = connect((server.address() as AddressInfo).port, '127.0.0.1')
      const [receiver] = await once(server, 'connection')
      await Promise.all([
        pipeline(createReadStream(join(from, name), chunks), sender, { signal }),
        pipeline(receiver, createWriteStream(join(to, name), { ...chunks, flush: true }))
      ])
    }
  } finally {
    server.close()
  }
}
