import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { test } from 'node:test'
import { openGroup } from '../../../server/process/fair-share.ts'
import { version } from '../../repair/anti-entropy/memory-replica.ts'
import { nothing, serve } from './in-process-server.ts'

const mebi = 1024 * 1024

test('when memory is short, a slow reader keeps its response until it stops reading', async (t) => {
  let nowMs = 0
  const clock = { now: () => nowMs, monotonic: () => nowMs }
  // The value is far larger than the buffers of both sockets.
  const siblings = [version('n1', [], { value: Buffer.alloc(64 * mebi) })]
  const get = async () => ({ ...nothing, state: 'found' as const, siblings })
  const { gateway, url } = await serve(t, 80 * mebi, get, clock)
  const { memory } = gateway
  const rival = memory.hold({ group: openGroup, address: '127.0.0.1' })
  const client = connect(Number(new URL(url).port), '127.0.0.1')
  t.after(() => client.destroy())
  client.write('GET /kv/b/k HTTP/1.1\r\nHost: a\r\n\r\n')
  await once(client, 'readable')

  nowMs += 60_000
  while (client.bytesRead < 12 * mebi) if (client.read() === null) await once(client, 'readable')
  assert.deepEqual([rival.tryGrow(32 * mebi), memory.used], [false, 64 * mebi])

  nowMs += 60_000
  assert.deepEqual([rival.tryGrow(32 * mebi), memory.used], [true, 32 * mebi])
  rival.release()
})
