import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { requireFree } from '../../../cli/common/free-ports.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'

const run = promisify(execFile)
const host = '127.0.0.1'
const purpose = 'a test'

test('checking an address accepts no connections', async (t) => {
  let listened = 0
  const count = () => listened++
  const listens = 'tracing:net.server.listen:asyncStart'
  subscribe(listens, count)
  t.after(() => unsubscribe(listens, count))
  const [port = 0] = await freePorts(1)
  assert.ok(listened > 0, 'the channel tells')
  listened = 0
  await requireFree([[`${host}:${port}`, purpose]], '')
  assert.equal(listened, 0)
})

test('addresses that are in use or not local are reported with their purpose', async (t) => {
  const server = createServer()
  await once(server.listen(0, host), 'listening')
  t.after(() => server.close())
  const bound = server.address()
  const port = typeof bound === 'object' && bound !== null ? bound.port : 0
  const elsewhere = [`203.0.113.1:${port}`, purpose] as const
  const taken = requireFree([[`${host}:${port}`, purpose], elsewhere], 'stop it')
  await assert.rejects(taken, ({ message }: Error) => {
    assert.match(message, new RegExp(`${host}:${port} is in use, needed for a test\\n`))
    assert.match(
      message,
      /203\.0\.113\.1:\d+ is not available on this machine, needed for a test\n/
    )
    return true
  })
})

test('test processes never get the same port twice', async () => {
  const own = await freePorts(600)
  const module = new URL('../../processes/harness/free-ports.ts', import.meta.url).href
  const script = `const { freePorts } = await import('${module}')
    console.log(JSON.stringify(await freePorts(600)))`
  const { stdout } = await run(process.execPath, ['--input-type=module', '-e', script])
  assert.equal(new Set([...own, ...(JSON.parse(stdout) as number[])]).size, 1200)
})
