import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { createServer } from 'node:tls'
import { RedisSource } from '../../../cli/bulk/redis-source.ts'

test('a connection to rediss:// names the server, unless that is an IP address', async (t) => {
  const names: string[] = []
  const server = createServer({
    SNICallback(name, done) {
      names.push(name)
      done(new Error('no certificate'))
    }
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => void server.close())
  const { port } = server.address() as AddressInfo
  for (const host of ['127.0.0.1', 'localhost'])
    await assert.rejects(new RedisSource(new URL(`rediss://${host}:${port}`)).connect())
  assert.deepEqual(names, ['localhost'])
})
