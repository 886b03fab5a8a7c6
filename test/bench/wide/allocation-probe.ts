/** `--require` loads this into a node. While a connection to its socket is open, it samples what the serving thread allocates. */
import { Session } from 'node:inspector/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { getHeapStatistics } from 'node:v8'
import { workerData } from 'node:worker_threads'

const folder = process.env['ALLOCATION_PROBES']
const sampling = {
  samplingInterval: 32_768,
  includeObjectsCollectedByMajorGC: true,
  includeObjectsCollectedByMinorGC: true
}

if (folder !== undefined && workerData?.start) {
  const session = new Session()
  session.connect()
  const server = createServer({ allowHalfOpen: true }, async (socket) => {
    await session.post('HeapProfiler.startSampling', sampling)
    const before = getHeapStatistics().total_allocated_bytes
    socket.resume().write('\n')
    socket.on('end', async () => {
      const bytes = getHeapStatistics().total_allocated_bytes - before
      const { profile } = await session.post('HeapProfiler.stopSampling')
      socket.end(JSON.stringify({ bytes, head: profile.head }))
    })
  })
  server.listen(join(folder, String(process.pid))).unref()
}
