import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LinkMemory } from '../../../server/peers/link-memory.ts'
import { systemTimers } from '../../../server/process/system-ports.ts'
import { ampleMemory } from '../../support/request-memory.ts'

test('a request whose reservation has expired does not end the wait of another', async () => {
  const memory = ampleMemory(systemTimers)
  const { replica } = memory
  const others = [1, 2].map(() => replica.hold({ group: 'n2', address: '' }))
  for (const hold of others) assert.ok(hold.tryReserve(replica.rules.limit))
  const link = new LinkMemory(memory, 'n2', systemTimers)
  const object = Buffer.alloc(8 * 1024 * 1024)
  const waiting = link.grant({
    kind: 'reserve',
    bytes: object.length,
    isForwarded: false,
    waitMs: 60_000
  })
  const name = Buffer.from('k')
  link
    .holdFor({ kind: 'replicate', bucket: name, key: name, object, synced: false, sender: '' })
    ?.release()
  for (const hold of others) hold.release()
  assert.ok(await waiting)
  link.close()
  assert.equal(replica.used, 0)
})
