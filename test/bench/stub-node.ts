import { mkdir } from 'node:fs/promises'
import { parseArgs } from 'node:util'
import { StubServer } from '../cli/bench/stub-server.ts'

/**
 * A fake `anneal start`. It creates its data directory, serves the stub routes, and exits on SIGTERM or when stdin
 * ends. STUB_FAILS names a node that exits at once, STUB_HANGS one that never becomes ready.
 */
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    id: { type: 'string' },
    data: { type: 'string' },
    http: { type: 'string' },
    peer: { type: 'string' },
    seeds: { type: 'string' }
  }
})

if (positionals[0] !== 'start' || values.id === process.env['STUB_FAILS']) {
  process.stderr.write(`the disk of ${values.id} is on fire\n`)
  process.exit(1)
}

process.on('SIGTERM', () => process.exit(0))
if (process.env['ANNEAL_PARENT_PIPE'] === '1') {
  process.stdin.on('end', () => process.exit(0)).resume()
}
await mkdir(`${values.data}`, { recursive: true })
if (values.id !== process.env['STUB_HANGS']) {
  await new StubServer().listen(Number(values.http?.split(':')[1]))
}
