import assert from 'node:assert/strict'
import type { IncomingMessage } from 'node:http'
import { test } from 'node:test'
import { hashOfToken, sentToken } from '../../../../server/requests/gateway/credential.ts'

test('each request on a shared connection is judged by its own token', () => {
  const socket = {}
  for (const token of ['a.1', 'a.1', 'a.2', null, 'a.2', 'a.22', 'b.22', 'a.1']) {
    const headers = token === null ? {} : { authorization: `Bearer ${token}` }
    const sent = sentToken({ headers, socket } as IncomingMessage)
    assert.deepEqual(sent && [sent.id, sent.hash], token && [token[0], hashOfToken(token)])
  }
})
