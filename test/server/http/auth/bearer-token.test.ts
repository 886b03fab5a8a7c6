import assert from 'node:assert/strict'
import { Socket } from 'node:net'
import { test } from 'node:test'
import { hashOfToken } from '../../../../server/gateway/credential.ts'
import { Connection } from '../../../../server/http/connections/connection.ts'
import { FairShare, strangers } from '../../../../server/process/fair-share.ts'
import { systemClock, systemTimers } from '../../../../server/process/system-ports.ts'

test('a connection does not mistake a token for the one before it', () => {
  const share = new FairShare(
    { limit: 1, reserve: 0, patienceMs: 0, ownPatienceMs: 0 },
    systemClock,
    systemTimers
  )
  const hold = share.hold({ group: strangers, address: 'a' })
  const connection = new Connection(new Socket(), share, hold)
  for (const token of ['a.1', 'a.1', 'a.2', null, 'a.2', 'a.22', 'b.22', 'a.1']) {
    const sent = connection.credentialOf(token === null ? undefined : `Bearer ${token}`)
    assert.deepEqual(sent && [sent.id, sent.hash], token && [token[0], hashOfToken(token)])
  }
})
