import { once } from 'node:events'
import { withCluster } from './cluster.ts'

// Starts a cluster, prints its URLs, and exits without stopping it when stdin ends.
const [program = '', directory = ''] = process.argv.slice(2)
const watcher = { progress: () => {}, signal: new AbortController().signal }
await withCluster({ program, directory }, watcher, async (cluster) => {
  process.stdout.write(`${JSON.stringify(cluster.map(({ url }) => url))}\n`)
  await once(process.stdin.resume(), 'end')
  process.exit(0)
})
