/**
 * Holds the thread for scans inside a native call, and meanwhile ends the database's owner in the way that the second
 * argument names. The program is its own preload, so it runs in that thread too.
 */
import { createRequire } from 'node:module'
import { BroadcastChannel, isMainThread, Worker, workerData } from 'node:worker_threads'

if (isMainThread) {
  // As in a node, a worker thread owns the database.
  new Worker(import.meta.filename, { workerData: process.argv.slice(2) })
    .on('error', () => {})
    .on('exit', (code) => process.exit(code))
} else if (Array.isArray(workerData)) {
  const [directory, ending] = workerData
  const held = new BroadcastChannel('held')
  const { openLevel } = await import('../../../storage/leveldb/level.ts')
  const sizes = { cacheBytes: 0, writeBufferBytes: 2 ** 20, tableBytes: 0, maxOpenTables: 64 }
  const database = await openLevel(directory, sizes)
  held.onmessage = () => {
    held.close()
    if (ending === 'close') void database.close()
    else if (ending === 'exit') process.exit(3)
    else throw new Error('a fault of the node')
  }
  const request = { partitions: 4, partition: 0, first: 0, end: 1024 }
  void database.levels?.scanLeaves(request, Buffer.alloc(32))
} else {
  const binding = createRequire(import.meta.url)('classic-level/binding.js')
  const create = binding.iterator_init
  // The native code asks the options for their fields, and this pauses at the first question.
  binding.iterator_init = (db: unknown, state: unknown, options: object, snapshot: unknown) => {
    binding.iterator_init = create
    const has = (target: object, name: string | symbol) => {
      if (name === 'reverse') {
        const held = new BroadcastChannel('held')
        held.postMessage(null)
        held.close()
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300)
      }
      return name in target
    }
    return create(db, state, new Proxy(options, { has }), snapshot)
  }
}
